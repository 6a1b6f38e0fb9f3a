//! Figures from the files in `/proc`.

use std::fs::File;
use std::io::Read;
use std::sync::LazyLock;

/// Reads the kilobyte value of the field `token` in a `/proc` file, and returns it in bytes.
pub fn kernel_bytes(file: &str, token: &str) -> u64 {
    let text = read(file);
    let line = text.lines().find(|line| line.starts_with(token));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}

/// The host's memory. It is read once, as in Redis.
pub(crate) fn system_bytes() -> u64 {
    static BYTES: LazyLock<u64> = LazyLock::new(|| kernel_bytes("/proc/meminfo", "MemTotal:"));
    *BYTES
}

/// User and system CPU time of the process and of its children, in seconds. The kernel counts them
/// in ticks of 10 ms.
pub(crate) fn processor_times(file: &str) -> [f64; 4] {
    let stat = read(file);
    let behind_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let ticks = behind_name.split_whitespace().skip(11).filter_map(|arg| arg.parse::<f64>().ok());
    let mut seconds = [0.0; 4];
    seconds.iter_mut().zip(ticks).for_each(|(seconds, ticks)| *seconds = ticks / 100.0);
    seconds
}

/// The text of a file, or nothing. These files report a size of 0, so `fs::read_to_string` would
/// read them in many small steps.
pub(crate) fn read(file: &str) -> String {
    let mut text = String::with_capacity(4096);
    let read = File::open(file).and_then(|file| file.take(u64::MAX).read_to_string(&mut text));
    read.map_or_default(|_| text)
}
