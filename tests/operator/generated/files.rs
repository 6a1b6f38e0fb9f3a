//! Reading the repository's files, checking generated ones, and writing Markdown.

use std::path::PathBuf;

/// An absolute path, from one relative to the repository.
pub fn path(file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(file)
}

pub fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).expect(file)
}

/// Fails with a diff unless `file` holds `text`. With `UPDATE_EXPECT=1` it rewrites the file.
pub fn assert_fresh(file: &str, text: &str) {
    expect_test::expect_file![path(file)].assert_eq(text);
}

/// The start of a generated page: a note for editors, the title and the introduction.
pub fn page(title: &str, source: &str, introduction: &str) -> String {
    format!(
        "<!-- Generated from {source}. Do not edit; run\n     \
         UPDATE_EXPECT=1 cargo test -p holdfast --test generated -->\n\n\
         # {title}\n\n{introduction}\n"
    )
}

/// A Markdown table, preceded by an empty line.
pub fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.join(" | "));
    let cell = |text: String| prose(&text).replace('|', "\\|");
    let rows: String = rows.into_iter().map(|row| line(row.map(cell))).collect();
    format!("\n{}|{}\n{rows}", line(header.map(str::to_owned)), "---|".repeat(N))
}

/// Joins the lines of `text`, and escapes what Markdown would take for HTML or emphasis.
pub fn prose(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let parts = text.split('`').enumerate().map(|(index, part)| {
        let is_code = index % 2 == 1;
        if is_code { part.to_owned() } else { part.replace('<', "&lt;").replace('*', "\\*") }
    });
    parts.collect::<Vec<_>>().join("`")
}

#[test]
fn table_cells_are_escaped_for_github_and_mdbook() {
    let text = table(["A"], [["<b> * `<name>|*`\nx | y".to_owned()]]);
    assert_eq!(text, "\n| A |\n|---|\n| &lt;b> \\* `<name>\\|*` x \\| y |\n");
}
