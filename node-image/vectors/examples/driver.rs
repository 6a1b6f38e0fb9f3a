//! Runs a `VectorIndex` for tests/bench/vectors/run, with the node's allocator and page size.
//!
//! The arguments are the dimensions, M and ef_construction. A request is a line and then its
//! little-endian values. A reply is a line of numbers, of which the first is the CPU time in ns.
//!
//! | Request | Values | Rest of the reply |
//! |---|---|---|
//! | `add COUNT` | Vectors of `f32` | |
//! | `remove COUNT` | Handles as `u64` | |
//! | `search COUNT K EF` | Vectors of `f32` | K handles for each |
//! | `size` | | `heap_bytes` |

use std::error::Error;
use std::io::{BufRead, Read, Write};

use holdfast_vectors::{Element, Handle, Metric, Space, VectorIndex};
use rustix::time::{ClockId, clock_gettime};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    rustix::thread::disable_transparent_huge_pages(true)?;
    let [dimensions, m, ef_construction] = numbers(std::env::args())?[..] else {
        return Err("usage: driver DIMENSIONS M EF_CONSTRUCTION".into());
    };
    let space = Space::new(Element::Float32, dimensions, Metric::Cosine);
    let mut index = VectorIndex::hnsw(space, m, ef_construction, 1);
    let (mut input, mut line) = (std::io::stdin().lock(), String::new());
    while input.read_line(&mut line)? > 0 {
        let reply = answer(&mut index, &line, &mut input)?;
        let reply: Vec<_> = reply.iter().map(u64::to_string).collect();
        writeln!(std::io::stdout(), "{}", reply.join(" "))?;
        line.clear();
    }
    Ok(())
}

fn answer(index: &mut VectorIndex, line: &str, input: &mut impl Read) -> Result<Vec<u64>> {
    let (space, mut start_ns, mut reply) = (*index.space(), cpu_ns(), vec![0]);
    let mut bytes = vec![0; 4 * space.dimensions()];
    match (line.split_whitespace().next(), &numbers(line.split_whitespace())?[..]) {
        (Some("add"), &[count]) => {
            for _ in 0..count {
                input.read_exact(&mut bytes)?;
                index.add(space.from_bytes(&bytes)?);
            }
        }
        (Some("remove"), &[count]) => {
            for _ in 0..count {
                let mut handle = [0; 8];
                input.read_exact(&mut handle)?;
                index.remove(Handle(u64::from_le_bytes(handle)));
            }
        }
        (Some("search"), &[count, k, ef]) => {
            let mut queries = vec![0; count * bytes.len()];
            input.read_exact(&mut queries)?;
            start_ns = cpu_ns();
            for query in queries.chunks(bytes.len()) {
                let reader = index.reader(&space.from_bytes(query)?);
                let found = reader.nearest(k, ef, usize::MAX, &mut |_| true);
                reply.extend(found.into_iter().flatten().map(|(handle, _)| handle.0));
            }
        }
        (Some("size"), []) => reply.push(index.heap_bytes() as u64),
        _ => return Err(format!("unknown request: {line}").into()),
    }
    let worker = index.worker().ok_or("the index has no graph")?;
    while worker.step() {}
    reply[0] = cpu_ns() - start_ns;
    Ok(reply)
}

/// All but the first.
fn numbers(texts: impl Iterator<Item = impl AsRef<str>>) -> Result<Vec<usize>> {
    texts.skip(1).map(|text| Ok(text.as_ref().parse()?)).collect()
}

fn cpu_ns() -> u64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}
