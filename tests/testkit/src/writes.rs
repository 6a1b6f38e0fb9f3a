//! Random writes from the templates in `writes.txt`. A server refuses those that it does not know.
//!
//! | In a template | Becomes |
//! |---|---|
//! | `{a\|b}` | One of the choices |
//! | `#9` | A number from 1 to 9 |
//! | `$9` | Nine letters |
//! | `@` | A time in the year 2100 |
//! | `%` | The sequence number of a recent stream entry |
//! | `? ` at the start | Marks a write whose result depends on the time or on chance |

use crate::Connection;
use holdfast_store::random::Random;
use holdfast_wire::resp::request::split_words;

/// A source of random writes. `HOLDFAST_SEED` seeds it.
pub struct Load {
    random: Random,
    appended: u64,
    templates: Vec<&'static str>,
}

impl Load {
    /// A repeatable load gives every server the same data.
    pub fn new(is_repeatable: bool) -> Self {
        let lines = include_str!("writes.txt").lines();
        let lines = lines.filter(|line| !(is_repeatable && line.starts_with('?')));
        let templates = lines.map(|line| line.trim_start_matches("? ")).collect();
        let seed = std::env::var("HOLDFAST_SEED").map_or(1, |seed| seed.parse().unwrap());
        Self { random: Random::new(seed), appended: 0, templates }
    }

    /// The next write.
    pub fn request(&mut self) -> Vec<Vec<u8>> {
        let mut below = |count: usize| self.random.below(count as u64) as usize;
        let mut line = self.templates[below(self.templates.len())].to_owned();
        self.appended += u64::from(line.starts_with("XADD x"));
        while let Some(end) = line.find('}') {
            let start = line[..end].rfind('{').unwrap();
            let choices: Vec<&str> = line[start + 1..end].split('|').collect();
            line = [&line[..start], choices[below(choices.len())], &line[end + 1..]].concat();
        }
        for (at, mark) in line.clone().rmatch_indices(['#', '$', '@', '%']) {
            let digits = line[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
            let text = match (mark, line[at + 1..][..digits].parse()) {
                ("#", Ok(max)) => (1 + below(max)).to_string(),
                ("$", Ok(count)) => "x".repeat(count),
                ("@", _) => (4_102_444_800_000 + below(1 << 30)).to_string(),
                ("%", _) => (self.appended / 3).saturating_sub(below(50) as u64).to_string(),
                _ => continue,
            };
            line.replace_range(at..=at + digits, &text);
        }
        split_words(line.as_bytes()).unwrap()
    }

    /// Sends this many writes, some of them in transactions.
    pub fn run(&mut self, client: &mut Connection, count: usize) {
        for number in 0..count {
            if number % 50 == 0 {
                client.text("MULTI");
                client.request(&self.request()).unwrap();
                client.request(&self.request()).unwrap();
                client.text("EXEC");
            }
            client.request(&self.request()).unwrap();
        }
    }
}

/// What the random writes rarely reach or must find: large encodings, consumers and functions.
pub fn prepare(client: &mut Connection) {
    let script = "for i = 1, 700 do
        redis.call('hset', 'large-hash', i, i) redis.call('sadd', 'large-set', i)
        redis.call('zadd', 'large-zset', i / 7, i) redis.call('rpush', 'large-list', i .. ARGV[1])
        redis.call('xadd', 'large-stream', i, 'f', i) redis.call('pfadd', 'dense', i, -i, i + 0.5)
        local stream, group = 'x' .. i % 3 + 1, 'g' .. i % 2 + 1
        redis.pcall('xgroup', 'create', stream, group, 0, 'mkstream')
        redis.call('xgroup', 'createconsumer', stream, group, 'c' .. i % 5)
      end
      return redis.call('sadd', 'small-set', 'a', 'b')";
    assert_eq!(client.call(&["EVAL", script, "0", &"-".repeat(40)]).unwrap(), "2");
    load_library(client, "first");
}

/// Loads a library that uses Valkey's name for the API, if the server has it.
pub fn load_library(client: &mut Connection, name: &str) {
    let is_loaded = ["server", "redis"].iter().any(|api| {
        let code = format!("#!lua name={name}\n{api}.register_function('{name}', function() end)");
        client.call(&["FUNCTION", "LOAD", &code]).unwrap() == name
    });
    assert!(is_loaded);
}
