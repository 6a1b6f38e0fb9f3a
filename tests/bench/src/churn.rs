//! Fragmentation: resident memory beyond `used_memory` while value sizes change.
//!
//! Each round overwrites random keys with sizes from another range, which leaves the pages of the
//! old sizes sparsely used. The last round deletes half of the keys.

use std::time::{Duration, Instant};

use crate::Failure;
use crate::client::Client;
use crate::servers::{Program, Server};
use crate::workloads::{Keys, Random};

/// The sizes of each round's values; none for deletions.
const ROUNDS: [Option<(usize, usize)>; 5] =
    [Some((16, 1000)), Some((16, 1000)), Some((1000, 3000)), Some((100, 600)), None];
/// A defragmentation is over when none has run for so long.
const QUIET: Duration = Duration::from_secs(3);

/// Prints the ratio after each round, and what `activedefrag` makes of it where a server has that.
pub fn measure(program: &Program, keys: &Keys) -> Result<(), Failure> {
    let server = program.start()?;
    let (mut client, mut random) = (server.client()?, Random(1));
    println!("{}: resident set / used_memory", program.path.display());
    let text = [b'x'; 3000];
    for (round, sizes) in ROUNDS.into_iter().enumerate() {
        for key in keys.iter() {
            match sizes {
                _ if round > 0 && random.below(2) == 0 => {}
                Some((least, most)) => {
                    let value = text.get(..least + random.below(most - least)).unwrap_or_default();
                    client.say(&[b"SET", &key[..], value])?;
                }
                None => client.say(&[b"DEL", &key[..]])?,
            }
        }
        let used_mb = client.info("memory", "used_memory")? / 1_000_000;
        let what = sizes.map_or("half deleted".into(), |(a, b)| format!("{a} to {b} bytes"));
        print!("  {what:<20} {used_mb:>5} MB  {:.2}", ratio(&server, &mut client)?);
        match defragment(&mut client)? {
            Some(took) => println!(", {:.2} after {took:.0?}", ratio(&server, &mut client)?),
            None => println!(),
        }
    }
    Ok(())
}

fn ratio(server: &Server, client: &mut Client) -> Result<f64, Failure> {
    Ok(server.rss_bytes()? as f64 / client.info("memory", "used_memory")? as f64)
}

fn defragment(client: &mut Client) -> Result<Option<Duration>, Failure> {
    let command =
        "CONFIG SET active-defrag-cycle-min 25 active-defrag-ignore-bytes 10mb activedefrag yes";
    if client.ask(&command.split(' ').collect::<Vec<_>>())? != b"+OK\r\n" {
        return Ok(None);
    }
    let (began, mut ran) = (Instant::now(), Instant::now());
    while ran.elapsed() < QUIET {
        if client.info("memory", "active_defrag_running")? > 0 {
            ran = Instant::now();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    client.ask(&["CONFIG", "SET", "activedefrag", "no"])?;
    Ok(Some(ran - began))
}
