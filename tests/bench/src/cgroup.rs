//! A memory limit like a container's: the kernel kills a process that exceeds it.
//!
//! Needs root and cgroup v1.

use std::fs;
use std::path::PathBuf;

use crate::Failure;

/// A control group below this process's own. To be dropped after its processes have ended.
pub struct Confined(PathBuf);

impl Confined {
    /// An empty one without a limit.
    pub fn new() -> Result<Self, Failure> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = groups.lines().find_map(|line| line.split_once(":memory:"));
        let (_, own) = own.ok_or("there is no memory controller of version 1")?;
        let path = format!("/sys/fs/cgroup/memory{own}/bench-{}", std::process::id());
        fs::create_dir(&path)?;
        Ok(Self(path.into()))
    }

    /// What the process takes from now on counts here.
    pub fn add(&self, process: u32) -> Result<(), Failure> {
        Ok(fs::write(self.0.join("cgroup.procs"), process.to_string())?)
    }

    /// Allows so many times the anonymous and kernel memory of this moment; tells the bytes.
    pub fn limit(&self, times: f64) -> Result<u64, Failure> {
        let read = |name| fs::read_to_string(self.0.join(name));
        let figures = read("memory.stat")?;
        let anonymous = figures.lines().find_map(|line| line.strip_prefix("rss "));
        let anonymous: f64 = anonymous.unwrap_or_default().parse()?;
        let kernel: f64 = read("memory.kmem.usage_in_bytes")?.trim().parse()?;
        let bytes = ((anonymous + kernel) * times) as u64;
        fs::write(self.0.join("memory.limit_in_bytes"), bytes.to_string())?;
        Ok(bytes)
    }
}

impl Drop for Confined {
    fn drop(&mut self) {
        // An empty group that stays harms nobody.
        let _ = fs::remove_dir(&self.0);
    }
}
