//! A private network namespace for the run, and partitions inside it.
//!
//! The program re-executes itself in a new namespace, so no port is in use, no traffic leaves, and
//! the namespace disappears with its last process. Every node listens on and connects from its own
//! address in 127.0.0.0/8. A partition is therefore a packet filter between two sets of addresses,
//! which drops packets silently.

use std::io::Write;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use crate::Failure;

/// Says to the program that it is inside already.
const INSIDE: &str = "HOLDFAST_FAULTS_INSIDE";

/// Which way packets are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// Both.
    Both,
    /// What the first side says.
    Out,
    /// What the first side should hear.
    In,
}

/// Runs this program again in a network of its own; `None` when this is it.
pub fn enter() -> Result<Option<i32>, Failure> {
    if std::env::var_os(INSIDE).is_some() {
        succeed(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        return Ok(None);
    }
    let program = std::env::current_exe()?;
    let status = Command::new("unshare")
        .args(["--net", "--"])
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "yes")
        .status()?;
    Ok(Some(status.code().unwrap_or(1)))
}

fn succeed(command: &mut Command) -> Result<(), Failure> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
}

/// Cuts these addresses off from all others. It replaces the partition of their subnet, 127.0.N.0.
pub fn cut(side: &[Ipv4Addr], way: Way) -> Result<(), Failure> {
    let table = table(side.first().map_or(0, |ip| ip.octets()[2]));
    let side = side.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(", ");
    let out = format!("ip saddr {{ {side} }} ip daddr != {{ {side} }} drop\n");
    let into = format!("ip saddr != {{ {side} }} ip daddr {{ {side} }} drop\n");
    let rules = match way {
        Way::Both => out + &into,
        Way::Out => out,
        Way::In => into,
    };
    // The table is replaced in one transaction.
    filter(&format!(
        "add {table}\ndelete {table}\n{table} {{\n chain cut {{\n \
         type filter hook output priority 0\n {rules} }}\n }}\n"
    ))
}

/// Ends the partition in the default subnet.
pub fn repair() -> Result<(), Failure> {
    repair_subnet(0)
}

/// Ends the partition in one subnet.
pub fn repair_subnet(subnet: u8) -> Result<(), Failure> {
    filter(&format!("add {0}\ndelete {0}\n", table(subnet)))
}

fn table(subnet: u8) -> String {
    format!("table ip faults{subnet}")
}

fn filter(script: &str) -> Result<(), Failure> {
    let mut nft = Command::new("nft").args(["-f", "-"]).stdin(Stdio::piped()).spawn()?;
    if let Some(mut input) = nft.stdin.take() {
        input.write_all(script.as_bytes())?;
    }
    if nft.wait()?.success() { Ok(()) } else { Err("nft refused the rules of a cut".into()) }
}
