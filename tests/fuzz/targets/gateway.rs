//! The gateway between clients that send anything and nodes that answer anything. It neither panics
//! nor loops, sends only whole frames, and holds no buffer once its clients are removed.
#![no_main]

use arbitrary::{Result, Unstructured};
use holdfast_gateway::{Command, Effect, Gateway, Settings};
use holdfast_wire::gateway::{End, Frame, MAGIC, PAYLOAD_BYTES_MAX, Session, View};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request::encode;
use libfuzzer_sys::fuzz_target;

/// One or more requests for each way in which the gateway handles a command.
const REQUESTS: &str = "get a; incr b; mget a b c; mset a 1 b 2; del a b; msetex 2 a 1 b 2; \
    expire a 1; blpop a 1; xread block 0 streams a $; multi; exec; discard; watch a; watch b; \
    unwatch; dbsize; keys *; randomkey; flushall; info; wait 1 0; scan 0; swapdb 0 1; select 1; \
    hello 3; auth a; subscribe a b; psubscribe a; unsubscribe; sunsubscribe a; monitor; ping; \
    reset; quit; eval a 0; evalsha 86f7e437faa5a7fce15d1ddcb9eaeaea377667b8 0; script load a; \
    script flush; script exists a; script kill; debug object a; debug sleep 0; config set a b; \
    client list; client kill id 1; client reply off; client reply skip; client reply on; \
    client tracking on; client caching yes; slowlog get 1; function stats; cluster slots; nothing";

const REPLIES: [&str; 16] = [
    "(1\r\n",
    "(2\r\n",
    "+OK\r\n",
    "+OK\r\n",
    "+QUEUED\r\n",
    ":1\r\n",
    ":9223372036854775807\r\n",
    "-ERR no\r\n",
    "-NOSCRIPT no\r\n",
    "*-1\r\n",
    "*2\r\n",
    "*1\r\n*2\r\n:1\r\n:2\r\n",
    ">1\r\n+a\r\n",
    "$70000\r\n",
    "$13\r\nid=1 idle=2\r\n\r\n",
    "$45\r\n# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n\n\r\n",
];

struct Link {
    index: usize,
    streams: Vec<u64>,
}

fn describe(args: &[&[u8]], keys: &mut Vec<usize>) -> Result<Command, String> {
    let text = |at| String::from_utf8_lossy(args.get(at).copied().unwrap_or_default());
    let (first, second) = (text(0).to_lowercase(), text(1).to_lowercase());
    let (container, name) = match first.as_str() {
        "client" | "script" | "config" | "slowlog" | "function" => {
            (first.as_str(), second.as_str())
        }
        "nothing" => return Err("ERR unknown command".into()),
        name => ("", name),
    };
    let (start, end, step, effect) = match name {
        "get" | "watch" => (1, 2, 1, Effect::Read),
        "mget" => (1, args.len(), 1, Effect::Read),
        "incr" | "expire" | "blpop" => (1, 2, 1, Effect::Write),
        "del" => (1, args.len(), 1, Effect::Write),
        "mset" => (1, args.len(), 2, Effect::Write),
        "msetex" => (2, args.len(), 2, Effect::Write),
        "flushall" | "eval" | "evalsha" | "set" | "kill" => (0, 0, 1, Effect::Write),
        _ => (0, 0, 1, Effect::Read),
    };
    keys.extend((start..end.min(args.len())).step_by(step));
    Ok(Command::new(container, name, effect, name == "blpop"))
}

fn view(node: u8, slots: (u16, u16), bits: u8) -> Frame<'static> {
    Frame::View(View {
        node_id: NodeId([node; 20]).to_string(),
        config_epoch: u64::from(bits >> 2),
        slots: vec![slots],
        is_sharded: bits & 1 == 0,
        is_durable: bits & 2 != 0,
        has_published: bits & 4 != 0,
        pipelined_bytes_max: (node == 1).then_some(0),
    })
}

fn session(bits: u8) -> Session {
    Session {
        is_authenticated: bits & 7 != 7,
        is_resp3: bits & 8 != 0,
        is_tracking: bits & 16 != 0,
        is_broadcast: bits & 32 != 0,
        state: Vec::new(),
    }
}

fn encoded(frame: &Frame<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.encode(&mut bytes);
    bytes
}

/// The node's view has a half of the slots, or for the third node none.
fn add_link(gateway: &mut Gateway, node: usize) -> Link {
    let index = gateway.add_link(String::new());
    gateway.on_link_written(index, MAGIC.len());
    let slots = [(0, 8191), (8192, 16383), (1, 0)][node];
    gateway.on_link_bytes(index, &encoded(&view(node as u8, slots, 0))).unwrap();
    Link { index, streams: Vec::new() }
}

fn add_client(gateway: &mut Gateway, needs_password: bool) -> usize {
    let index = gateway.add_client(String::new(), String::new());
    gateway.start_client(index, Vec::new(), needs_password);
    index
}

/// Takes the link's output, and admits new clients, so that inputs get beyond that.
fn serve(gateway: &mut Gateway, link: &mut Link, bits: u8) {
    let mut written = Vec::new();
    while let output @ [_, ..] = gateway.link_output(link.index) {
        written.extend_from_slice(output);
        let count = output.len();
        gateway.on_link_written(link.index, count);
    }
    let mut used = 0;
    while let Some((frame, len)) = Frame::decode(&written[used..], PAYLOAD_BYTES_MAX).unwrap() {
        used += len;
        if let Frame::Open(id, opening) = frame {
            link.streams.push(id);
            if opening.is_first {
                let _ =
                    gateway.on_link_bytes(link.index, &encoded(&Frame::Session(id, session(bits))));
            }
        }
    }
    assert_eq!(used, written.len());
}

fn node_bytes(input: &mut Unstructured<'_>, link: &Link) -> Result<Vec<u8>> {
    let recent = &link.streams[link.streams.len().saturating_sub(3)..];
    let id = input.choose(recent).copied().unwrap_or(0);
    let large;
    Ok(encoded(&match input.int_in_range(0..=31)? {
        0 => return Ok(short(input)?.to_vec()),
        1 | 2 => Frame::Bytes(id, short(input)?),
        3 => view(input.int_in_range(0..=2)?, input.arbitrary()?, input.arbitrary()?),
        4 => Frame::Session(id, session(input.arbitrary()?)),
        5 | 6 => {
            Frame::Blocked { stream: id, timeout_ms: input.arbitrary()?, request: short(input)? }
        }
        7 => Frame::Woken(id),
        8..=10 => {
            let ask = End::Ask(NodeId([input.int_in_range(0..=3)?; 20]));
            let ends = [End::Retry, End::Retry, ask, End::Lost, End::Denied, End::Closed];
            Frame::Ended(id, *input.choose(&ends)?, "TRYAGAIN".into())
        }
        11 if input.ratio(1, 4)? => Frame::Refused(String::new()),
        12 => {
            large = vec![b'a'; 70_002];
            Frame::Bytes(id, &large)
        }
        13 => input.choose(&[Frame::Leaving, Frame::Restricted(id)])?.clone(),
        _ => Frame::Bytes(id, input.choose(&REPLIES)?.as_bytes()),
    }))
}

fn short<'a>(input: &mut Unstructured<'a>) -> Result<&'a [u8]> {
    let len = input.int_in_range(0..=64)?;
    input.bytes(len)
}

fn step(
    input: &mut Unstructured<'_>,
    gateway: &mut Gateway,
    (client, links): (&mut usize, &mut [Link; 3]),
    now_ms: &mut u64,
) -> Result<()> {
    let node = input.choose_index(links.len())?;
    let link = &mut links[node];
    let mut is_lost = false;
    match input.int_in_range(0..=63)? {
        0..=19 => {
            let request = input.choose_iter(REQUESTS.split("; ").collect::<Vec<_>>())?;
            let request = encode(&request.split(' ').collect::<Vec<_>>());
            gateway.on_client_bytes(*client, &request.repeat(1 + node / 2));
        }
        20 => gateway.on_client_bytes(*client, short(input)?),
        21 => gateway.on_client_end(*client),
        22 => {
            gateway.remove_client(*client);
            *client = add_client(gateway, input.ratio(1, 8)?);
        }
        23 | 24 => gateway.on_client_written(*client, gateway.client_output(*client).len()),
        25 => is_lost = true,
        26 if input.ratio(1, 8)? => gateway.drain(),
        27..=29 => {
            *now_ms += 1 << input.int_in_range(0..=11)?;
            gateway.set_time(*now_ms);
            is_lost = gateway.tick().contains(&link.index);
        }
        30..=35 => serve(gateway, link, input.arbitrary()?),
        _ => is_lost = gateway.on_link_bytes(link.index, &node_bytes(input, link)?).is_err(),
    }
    if is_lost {
        gateway.remove_link(link.index, input.arbitrary()?);
        *link = add_link(gateway, node);
    }
    Ok(())
}

fuzz_target!(|bytes: &[u8]| {
    let [bits, bytes @ ..] = bytes else { return };
    let settings = Settings {
        request_timeout_ms: 500,
        idle_timeout_ms: u64::from(bits & 1) * 2000,
        bulk_bytes_max: 1 << 20,
        input_bytes_max: 1 << 20,
        memory_bytes_max: if bits & 2 == 0 { 16 << 20 } else { 8192 },
        splits_transactions: bits & 4 == 0,
        closes_on_failure: bits & 8 != 0,
        ..Settings::default()
    };
    let mut gateway = Gateway::new(settings, Box::new(describe), 0);
    let mut links = [0, 1, 2].map(|node| add_link(&mut gateway, node));
    let mut clients = [false; 2].map(|needs_password| add_client(&mut gateway, needs_password));
    serve(&mut gateway, &mut links[0], *bits >> 2);
    let (mut input, mut now_ms) = (Unstructured::new(bytes), 0);
    while !input.is_empty() {
        let client = input.choose_index(clients.len()).unwrap();
        if step(&mut input, &mut gateway, (&mut clients[client], &mut links), &mut now_ms).is_err()
        {
            break;
        }
    }
    clients.into_iter().for_each(|client| gateway.remove_client(client));
    let stats = gateway.stats();
    assert_eq!((stats.clients, stats.buffer_bytes), (0, 0));
});
