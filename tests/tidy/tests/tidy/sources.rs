//! The source files of the checkout. git is not needed, so the checks also run in a source archive.

use std::path::{Path, PathBuf};

/// A source file: path relative to the root of the checkout, and its lines.
pub struct Source {
    pub path: String,
    pub lines: Vec<String>,
}

impl Source {
    /// Tests are not held to the lengths of the code that they test.
    pub fn is_test(&self) -> bool {
        let in_tests_folder = self.path.split('/').any(|part| part == "tests");
        in_tests_folder || self.path.ends_with("tests.rs") || self.path.ends_with("_tests.rs")
    }

    /// The lines before the file's own test module.
    pub fn code(&self) -> &[String] {
        let end = self.lines.iter().position(|line| line.trim() == "#[cfg(test)]");
        &self.lines[..end.unwrap_or(self.lines.len())]
    }
}

/// The root of the checkout.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Every file with this ending that `.gitignore` does not exclude.
pub fn tracked(ending: &str) -> Vec<Source> {
    let root = root();
    let mut walk = ignore::WalkBuilder::new(&root);
    walk.hidden(false).parents(false).require_git(false);
    walk.filter_entry(|entry| entry.file_name() != ".git");
    let mut sources: Vec<Source> = walk
        .build()
        .filter_map(|entry| {
            let file = entry.expect("the checkout is readable").into_path();
            let path = file.strip_prefix(&root).ok()?.to_str().filter(|p| p.ends_with(ending))?;
            let text = std::fs::read_to_string(&file).ok()?;
            let lines = text.lines().map(str::to_owned).collect();
            Some(Source { path: path.to_owned(), lines })
        })
        .collect();
    assert!(!sources.is_empty(), "no {ending} file in {}", root.display());
    sources.sort_by(|a, b| a.path.cmp(&b.path));
    sources
}
