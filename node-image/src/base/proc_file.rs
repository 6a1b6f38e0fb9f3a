//! Memory figures from the files in `/proc`.

/// Reads the kilobyte value of the field `token` in a `/proc` file, and returns it in bytes.
pub fn kernel_bytes(file: &str, token: &str) -> u64 {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = text.lines().find(|line| line.starts_with(token));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}
