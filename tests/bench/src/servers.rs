//! Starts servers for a measurement, and reads their CPU time and memory.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_testkit::Process;

use crate::Failure;
use crate::client::Client;

/// The slots of a primary in a cluster of three.
pub const SLOTS_END: u16 = 5460;

/// How long a server may take to serve.
const START: Duration = Duration::from_secs(120);

/// A server that can be started.
pub struct Program {
    /// Its binary.
    pub path: PathBuf,
    /// Its port on loopback.
    pub port: u16,
    /// Its core, if it is kept on one.
    pub core: Option<usize>,
    /// Whether it serves a third of the slots, or everything.
    pub cluster: bool,
}

/// A server that runs until this is dropped.
pub struct Server {
    process: Process,
    port: u16,
    // Removed when the server has ended.
    dir: tempfile::TempDir,
}

/// Keeps the load on one core.
pub fn pin_this_process(core: usize) -> Result<(), Failure> {
    let status = Command::new("taskset")
        .args(["-a", "-p", "-c", &core.to_string(), &std::process::id().to_string()])
        .stdout(Stdio::null())
        .status()?;
    if status.success() { Ok(()) } else { Err("failed to pin the load to its core".into()) }
}

/// Raises the limit of open files, for thousands of connections.
pub fn allow_many_files() -> Result<(), Failure> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

impl Program {
    /// The same program so many ports further.
    pub fn beside(&self, ports: u16) -> Self {
        Self { path: self.path.clone(), port: self.port + ports, ..*self }
    }

    /// Starts it and waits until it serves.
    pub fn start(&self) -> Result<Server, Failure> {
        self.start_with(&[])
    }

    /// Ends a server and starts it over its files: how long it took until it served.
    pub fn restart(&self, server: &mut Server, options: &[&str]) -> Result<Duration, Failure> {
        if let Ok(refusal) = server.client()?.ask(&["SHUTDOWN", "NOSAVE", "NOW"]) {
            return Err(String::from_utf8_lossy(&refusal).into_owned().into());
        }
        server.process.wait_for(START).ok_or("the server does not exit")?;
        let began = Instant::now();
        server.process = self.spawn(server.dir.path(), options)?;
        server.first_client()?;
        Ok(began.elapsed())
    }

    fn spawn(&self, dir: &Path, options: &[&str]) -> Result<Process, Failure> {
        if TcpStream::connect(("127.0.0.1", self.port)).is_ok() {
            return Err(format!("somebody listens on port {} already", self.port).into());
        }
        let port = self.port.to_string();
        let mut process = Process::new(&self.path, dir);
        process.add_args(&["--port", &port, "--bind", "127.0.0.1", "--save", ""]);
        process.add_args(&["--appendonly", "no", "--dir", &dir.to_string_lossy()]);
        process.add_args(options);
        if self.cluster {
            process.add_args(&[
                "--cluster-enabled",
                "yes",
                "--cluster-require-full-coverage",
                "no",
            ]);
        }
        match self.core {
            Some(core) => process.spawn(&["taskset", "-c", &core.to_string()])?,
            None => process.spawn(&[])?,
        }
        Ok(process)
    }

    /// [`Program::start`] with more directives.
    pub fn start_with(&self, options: &[&str]) -> Result<Server, Failure> {
        let dir = tempfile::tempdir()?;
        let server = Server { process: self.spawn(dir.path(), options)?, port: self.port, dir };
        let began = Instant::now();
        let mut client = server.first_client()?;
        if self.cluster {
            client.ask(&["CLUSTER", "ADDSLOTSRANGE", "0", &SLOTS_END.to_string()])?;
            while client.ask(&["CLUSTER", "INFO"])?.windows(8).all(|text| text != b"state:ok") {
                if began.elapsed() > START {
                    return Err(format!("{} does not serve", self.path.display()).into());
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(server)
    }
}

impl Server {
    /// A connection, once it listens and has loaded its data.
    fn first_client(&self) -> Result<Client, Failure> {
        let began = Instant::now();
        while began.elapsed() < START {
            if let Ok(mut client) = self.client()
                && client.ask(&["DBSIZE"])?.starts_with(b":")
            {
                return Ok(client);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(format!("nobody serves on port {}", self.port).into())
    }

    /// A connection to it.
    pub fn client(&self) -> Result<Client, Failure> {
        Ok(Client::new(TcpStream::connect(("127.0.0.1", self.port))?)?)
    }

    /// Keeps the thread that runs commands on one core.
    pub fn pin_first_thread(&self, core: usize) -> Result<(), Failure> {
        let mut cores = rustix::thread::CpuSet::new();
        cores.set(core);
        let thread =
            rustix::process::Pid::from_raw(self.process() as i32).ok_or("it has exited")?;
        Ok(rustix::thread::sched_setaffinity(Some(thread), &cores)?)
    }

    /// The number of its process.
    pub fn process(&self) -> u32 {
        self.process.pid().unwrap_or_default()
    }

    /// Its port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Processor time of all its threads so far, in nanoseconds.
    pub fn cpu_ns(&self) -> Result<u64, Failure> {
        cpu_ns_of(self.process())
    }

    /// The processes that it has forked, and that still run.
    fn children(&self) -> Vec<u32> {
        let pid = self.process();
        let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        list.unwrap_or_default().split(' ').filter_map(|child| child.parse().ok()).collect()
    }

    /// Processor time of those children so far, in nanoseconds.
    pub fn children_cpu_ns(&self) -> u64 {
        self.children().into_iter().filter_map(|child| cpu_ns_of(child).ok()).sum()
    }

    /// The memory that only those children have. When the server writes to a page that it shares
    /// with a child, its own resident size stays the same, and the old page counts here.
    pub fn children_bytes(&self) -> u64 {
        let private_kib = |child| {
            let text = std::fs::read_to_string(format!("/proc/{child}/smaps_rollup")).ok()?;
            let line = text.lines().find_map(|line| line.strip_prefix("Private_Dirty:"))?;
            line.trim().strip_suffix(" kB")?.parse::<u64>().ok()
        };
        self.children().into_iter().filter_map(private_kib).sum::<u64>() * 1024
    }

    /// Its memory as the kernel counts it.
    pub fn rss_bytes(&self) -> Result<u64, Failure> {
        Ok(self.process.status("VmRSS")? * 1024)
    }

    /// The highest that this was since [`Server::reset_peak`].
    pub fn peak_bytes(&self) -> Result<u64, Failure> {
        Ok(self.process.status("VmHWM")? * 1024)
    }

    /// Lowers its peak to the memory that it has now.
    pub fn reset_peak(&self) -> Result<(), Failure> {
        Ok(std::fs::write(format!("/proc/{}/clear_refs", self.process()), "5")?)
    }

    /// Waits until all its threads and children sleep. It has then consumed what it was sent, and
    /// finished what it frees in the background.
    pub fn wait_until_idle(&self) -> Result<(), Failure> {
        let began = Instant::now();
        // Twice, because a thread may wake another that was looked at just before.
        while self.is_busy()? || self.is_busy()? {
            if began.elapsed() > START {
                return Err(format!("the server on port {} stays busy", self.port).into());
            }
            std::thread::sleep(Duration::from_micros(500));
        }
        Ok(())
    }

    fn is_busy(&self) -> Result<bool, Failure> {
        let runs = |dir: &Path| {
            let stat = std::fs::read_to_string(dir.join("stat")).unwrap_or_default();
            stat.contains(") R ") || stat.contains(") D ")
        };
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.process()))? {
            if runs(&thread?.path()) {
                return Ok(true);
            }
        }
        Ok(self.children().iter().any(|child| runs(Path::new(&format!("/proc/{child}")))))
    }
}

fn cpu_ns_of(pid: u32) -> Result<u64, Failure> {
    let mut total = 0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // A snapshot's thread may just have ended.
        let Ok(text) = std::fs::read_to_string(thread?.path().join("schedstat")) else {
            continue;
        };
        total += text.split(' ').next().unwrap_or_default().parse::<u64>()?;
    }
    Ok(total)
}
