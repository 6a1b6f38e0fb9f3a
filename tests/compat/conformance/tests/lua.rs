//! Seeded scripts over the whole Lua interface, to the node, Redis 8.8 and Valkey 9.1.
//!
//! The peers differ in places, so a reply must be that of either. An error's text is not compared.
//! The arguments leave out what C does not define, such as an index beyond 32 bits, and table keys
//! of 32 bytes or more, which the peers hash into another order.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]

use std::path::Path;

use holdfast_conformance::peers::{Dialect, Server};
use holdfast_conformance::{Reply, Speaker};
use holdfast_store::random::Random;

/// `all` describes any values as one string.
const DESCRIBE: &str = r#"
local function show(value, depth)
  if value ~= value then return "nan" end
  if type(value) == "number" then return string.format("%.17g", value) end
  if type(value) == "string" then return "'" .. value:gsub(": 0x%x+", "") end
  if type(value) == "boolean" then return tostring(value) end
  if type(value) ~= "table" or depth > 4 then return type(value) end
  local parts = {}
  for key, each in pairs(value) do
    if key ~= "ignore_error_stats_update" then
      parts[#parts + 1] = show(key, depth + 1) .. "=" .. show(each, depth + 1)
    end
  end
  table.sort(parts)
  return "{" .. table.concat(parts, ",") .. "}"
end
local function all(...) return show({...}, 0) end
math.randomseed(3)
"#;

/// Returns the name of every function that a script can reach.
const FUNCTIONS: &str = "local names = {} for name, value in pairs(_G) do
    if type(value) == 'function' then names[#names + 1] = name end
    for inner, each in pairs(type(value) == 'table' and name ~= '_G' and value or {}) do
      if type(each) == 'function' then names[#names + 1] = name .. '.' .. inner end
    end
  end table.sort(names) return names";

/// Their results depend on the process, or they are internal.
const UNCOMPARED: &str = "collectgarbage gcinfo os.clock string.dump __redis__err__handler";

/// The peers take a wrong argument of these for 0 or for nothing, where the node refuses it. An
/// error in the reader of `load` is raised here, and a compiler's message is valid UTF-8.
const STRICTER: &str = "redis.set_repl struct.size load loadstring";

const VALUES: &str = r#"nil; true; false; 0; 1; 2; 3; -1; -2; 7; 0.5; 2.5; -1.5; 19.99; 300; ''; 'a'
    '2'; '3.5'; '0x10'; 'hello world'; '\255\r\n'; '%d'; '%s %q'; '%5.2f'; '(%a+)'; '%w'; '()l'
    '[a-'; '%1'; '-ERR x y'
    '>I2'; 'bc0'; '<i8d'; '[1,2.5,null,{"a":[]}]'; '\147\1\2\3'; 'return 1'; 'on'
    {}; {1,2,3}; {'b','a'}; {a=1,bc=2,def=3}; {1,nil,3}; {err='E x'}; {{1.5},{x={}}}; cjson.null
    function(...) return ... end; function() error('failed') end"#;

/// `#` is a value.
const CONVERSIONS: &str = "return #; return {#, #}; return {double=#}; return {ok=#}; error(#)
    return {err=#}; return {map=#}; return {set=#}; return {map={a=#}, big_number='1'}
    redis.setresp(3) return #; return redis.call('echo', #); return all(pcall(redis.call, #))
    return all(cmsgpack.unpack(cmsgpack.pack(#)))
    return all(table.foreach(bit, function() return # end))
    return type(loadstring(#)); return loadstring('return 1', #)()
    math.randomseed(#) return all(math.random(), math.random(1000), math.random(-5, 5))
    local json = cjson.new() json.decode_array_with_array_mt(true) return json.encode(json.decode(#))";

/// `#` is a double.
const NUMBERS: &str = "local x = # redis.call('zadd', 'z', x, 'a') return {redis.call('echo', x),
    {double = x}, redis.call('zscore', 'z', 'a'), redis.call('zscan', 'z', 0), tostring(x),
    cjson.encode(x), cmsgpack.pack(x), struct.pack('fd', x, x), bit.tobit(x)}";

struct Servers([(Speaker, Server); 3]);

impl Servers {
    fn start() -> Self {
        let ours = Server::start(Path::new(env!("CARGO_BIN_EXE_conformance-node")), &[]);
        let all = [ours, Dialect::Redis8.start(&[]), Dialect::Valkey9.start(&[])];
        Self(all.map(|server| (server.speaker().unwrap(), server)))
    }

    fn eval(&mut self, script: &str) -> [Reply; 3] {
        self.0.each_mut().map(|(speaker, _)| speaker.say(&["EVAL", script, "0"]).unwrap())
    }

    /// A peer's error can have a line break, so each error is caught.
    fn check(&mut self, scripts: impl Iterator<Item = String>) {
        let mut found = Vec::new();
        for script in scripts {
            let whole = format!(
                "{DESCRIBE} local ok, result = pcall(function() {script} end) \
                 if ok then return result else return 'fails' end"
            );
            let [ours, redis, valkey] = self.eval(&whole);
            if ours != redis && ours != valkey {
                found.push(format!("{script}\n  ours {ours}\n  Redis {redis}\n  Valkey {valkey}"));
            }
        }
        assert!(found.is_empty(), "{} differ:\n{}", found.len(), found.join("\n"));
    }
}

fn items(list: &str) -> Vec<&str> {
    list.lines().flat_map(|line| line.trim().split("; ")).collect()
}

fn value(random: &mut Random) -> &'static str {
    let values = items(VALUES);
    values[random.below(values.len() as u64) as usize]
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn every_function_of_redis_gives_the_peers_results() {
    let (mut servers, mut random, mut scripts) = (Servers::start(), Random::new(1), Vec::new());
    let [ours, redis, _] = servers.eval(FUNCTIONS);
    assert!(redis.elements.len() > 100, "{redis}");
    for function in &redis.elements {
        let name = str::from_utf8(&function.head).unwrap().lines().nth(1).unwrap();
        if UNCOMPARED.split(' ').any(|it| it == name) {
            continue;
        }
        assert!(ours.elements.contains(function), "{name} is missing");
        // The options of cjson outlive a script.
        let call = name.replace("cjson.", "cjson.new().");
        for _ in (0..60).filter(|_| !STRICTER.split(' ').any(|it| it == name)) {
            let args: Vec<_> = (0..=random.below(3)).map(|_| value(&mut random)).collect();
            scripts.push(format!("return all({call}({}))", args.join(", ")));
        }
    }
    servers.check(scripts.into_iter());
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn values_are_converted_as_by_the_peers() {
    let with_each =
        |script: &'static str| items(VALUES).into_iter().map(|it| script.replace('#', it));
    Servers::start().check(items(CONVERSIONS).into_iter().flat_map(with_each));
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn numbers_have_the_peers_digits() {
    let mut random = Random::new(1);
    let numbers = (0..6000).map(|round| match round % 3 {
        0 => f64::from_bits(random.next_u64()),
        1 => random.below(10_000_000) as f64 / 100.0,
        _ => {
            (random.next_u64() >> random.below(64)) as f64
                * 10_f64.powi(random.below(30) as i32 - 20)
        }
    });
    let numbers =
        numbers.filter(|it| it.is_finite()).map(|it| NUMBERS.replace('#', &format!("{it:e}")));
    let special =
        ["0/0", "-(0/0)", "1/0", "-1/0", "tonumber('-0')", "2^62", "-2^62", "2^63", "5e-324"];
    let special =
        special.map(|it| format!("return {{redis.call('echo', {it}), {{double = {it}}}}}"));
    Servers::start().check(numbers.chain(special));
}
