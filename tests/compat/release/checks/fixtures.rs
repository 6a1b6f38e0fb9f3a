//! Finds the recorded releases, and writes or compares their fixtures.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// One fact about an interface on each line. A later release may only add lines.
pub type Surface = BTreeSet<String>;

/// A path below the root of the repository.
pub fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// The folder to write, when `record` runs the tests.
pub fn recording() -> Option<PathBuf> {
    std::env::var_os("HOLDFAST_RECORD").map(PathBuf::from)
}

/// The folders of all releases, oldest first. While recording, it is only the new one, which its
/// release must pass.
pub fn releases() -> Vec<PathBuf> {
    if let Some(folder) = recording() {
        return vec![folder];
    }
    let version = |path: &PathBuf| -> Option<Vec<u32>> {
        name(path).split('.').map(|number| number.parse().ok()).collect()
    };
    let mut found = entries(&in_repository("tests/compat/release"));
    found.retain(|path| version(path).is_some());
    found.sort_by_key(version);
    found
}

/// A fixture of the last release. No other release has fixtures of interfaces.
pub fn in_last_release(fixture: &str) -> PathBuf {
    releases().last().expect("a release is recorded").join(fixture)
}

/// The sorted entries of a folder.
pub fn entries(folder: &Path) -> Vec<PathBuf> {
    let listed = fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let mut found: Vec<PathBuf> = listed.map(|entry| entry.unwrap().path()).collect();
    found.sort();
    found
}

pub fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

pub fn read(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    assert!(!text.is_empty(), "{} is empty", file.display());
    text
}

/// Reads YAML or JSON.
pub fn read_yaml(file: &Path) -> Value {
    serde_saphyr::from_str(&read(file)).unwrap()
}

pub fn write_yaml(file: &Path, value: &Value) {
    write(file, &serde_saphyr::to_string(value).unwrap());
}

pub fn write(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
}

pub fn write_lines(file: &Path, lines: impl IntoIterator<Item = impl AsRef<str>>) {
    write(file, &lines.into_iter().fold(String::new(), |text, line| text + line.as_ref() + "\n"));
}

/// Copies a file or a whole folder.
pub fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        entries(from).iter().for_each(|entry| copy(entry, &to.join(name(entry))));
    } else {
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(from, to).unwrap_or_else(|e| panic!("{}: {e}", from.display()));
    }
}

/// Fails with all the differences from a fixture, if there are any.
pub fn assert_no_breaks(fixture: &Path, breaks: &[String]) {
    assert!(
        breaks.is_empty(),
        "incompatible with {}:\n  {}",
        fixture.display(),
        breaks.join("\n  ")
    );
}

/// The same, except for the differences that reviewed.txt accepts.
pub fn assert_reviewed(fixture: &Path, mut breaks: Vec<String>) {
    let reviewed = read(&in_repository("tests/compat/release/reviewed.txt"));
    breaks.retain(|finding| !reviewed.lines().any(|line| line == finding));
    assert_no_breaks(fixture, &breaks);
}

/// Asserts that every line that the last release recorded in `file` is still in `today`.
pub fn assert_kept(file: &str, today: &Surface) {
    assert_each(file, today, |line| today.contains(line));
}

/// Asserts that `holds` is true of every line that the last release recorded in `file`.
pub fn assert_each(file: &str, to_record: &Surface, holds: impl Fn(&str) -> bool) {
    let fixture = in_last_release(file);
    if recording().is_some() {
        write_lines(&fixture, to_record);
    }
    let (text, lost) = (read(&fixture), |line| format!("{file} lost: {line}"));
    assert_reviewed(&fixture, text.lines().filter(|line| !holds(line)).map(lost).collect());
}

/// The series of an OpenMetrics text as `name{label,label}`, and the type of each family.
pub fn metrics(text: &str) -> Surface {
    let fact = |line: &str| {
        if line.starts_with('#') {
            return line.strip_prefix("# TYPE ").map(str::to_owned);
        }
        let Some((name, labels)) = line.split_once('{') else {
            return line.split(' ').next().map(str::to_owned);
        };
        let labels = labels.split("\",").filter_map(|label| Some(label.split_once('=')?.0));
        let labels: Vec<&str> = labels.collect::<BTreeSet<_>>().into_iter().collect();
        Some(format!("{name}{{{}}}", labels.join(",")))
    };
    text.lines().filter_map(fact).collect()
}
