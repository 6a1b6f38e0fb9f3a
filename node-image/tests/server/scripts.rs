//! Scripts: what is replicated, which keys they may access in a cluster, and that no input crashes
//! the node.

use holdfast_wire::resp::value::Value;

use crate::effects::Recorded;
use crate::harness::{Node, eventually, info, text};

#[test]
fn a_script_is_one_transaction_of_its_single_effects_in_the_log() {
    let mut recorded = Recorded::start();
    recorded.client.ask("SET first 1");
    let before = recorded.log().len();
    let script = "redis.call('set', KEYS[1], 'v') redis.call('incr', KEYS[2]) \
                  redis.call('get', KEYS[1]) redis.set_repl(redis.REPL_NONE) \
                  redis.call('set', 'unseen', 1) redis.set_repl(redis.REPL_ALL) \
                  redis.call('incrbyfloat', KEYS[2], 0.5)";
    recorded.client.call(&["EVAL", script, "2", "a", "n"]);
    recorded.client.call(&["EVAL", "redis.call('set', KEYS[1], 'w')", "1", "a"]);
    let log: Vec<String> =
        recorded.log().split_off(before).into_iter().filter(|l| !l.starts_with("SELECT")).collect();
    let wanted = ["MULTI", "SET a v", "incr n", "SET n 1.5 KEEPTTL", "EXEC", "SET a w"];
    assert_eq!(log, wanted);
}

#[test]
fn small_scripts_leak_no_memory() {
    let node = Node::start(&[]);
    let mut client = node.client();
    for _ in 0..10_000 {
        client.call(&["EVAL", "return redis.call('incr', KEYS[1])", "1", "count"]);
    }
    assert_eq!(text(&client.call(&["GET", "count"])), "10000");
    let memory = text(&client.call(&["INFO", "memory"]));
    let bytes: usize = holdfast_testkit::field(&memory, "used_memory_lua").parse().unwrap();
    // Twice a fresh state is about 150 kB, and one stack slot for each run would add 160 kB.
    assert!(bytes < 200 << 10, "{bytes}");
}

#[test]
fn numbers_and_seeded_random_numbers_are_those_of_redis() {
    let node = Node::start(&[]);
    let mut client = node.client();
    for (script, expected) in [
        ("return redis.call('echo', 19.99)", "19.99"),
        ("return redis.call('incrby', 'n', 18e17)", "1800000000000000000"),
        ("redis.call('zadd', 'z', 0.1, 'a') return redis.call('zscore', 'z', 'a')", "0.1"),
        ("math.randomseed(5) return {math.random(1e6), math.random(1e6)}", "[524840 272855]"),
    ] {
        assert_eq!(text(&client.call(&["EVAL", script, "0"])), expected, "{script}");
    }
    let said = text(&client.call(&["EVAL", "\n\ntable.insert(nil, 1)", "0"]));
    assert!(said.contains("ERR user_script:3: bad argument"), "{said}");
}

#[test]
fn in_a_cluster_a_script_with_a_first_line_stays_in_the_slot_of_its_keys() {
    let node = Node::start(&["--cluster-enabled", "yes"]);
    let mut client = node.client();
    client.ask("CLUSTER ADDSLOTSRANGE 0 16383");
    eventually("it serves", || client.ask("GET a") == "nil");
    let mut eval = |script: &str, keys: &[&str]| {
        let count = keys.len().to_string();
        let args = [&["EVAL", script, &count], keys].concat();
        text(&client.call(&args))
    };
    assert_eq!(eval("#!lua\n return redis.call('set', KEYS[1], 1)", &["{t}a"]), "OK");
    assert_eq!(eval("#!lua\n return redis.call('set', '{t}b', 1)", &["{t}a"]), "OK");
    let crossed = "ERR Script attempted to access keys that do not hash to the same slot";
    let said = eval("#!lua\n return redis.call('set', 'elsewhere', 1)", &["{t}a"]);
    assert!(said.contains(crossed), "{said}");
    let said = eval("#!lua\n redis.call('get', 'a') return redis.call('get', 'b')", &[]);
    assert!(said.contains(crossed), "{said}");
    let said = eval("#!lua\n return redis.call('mset', 'a', 1, 'b', 2)", &[]);
    assert!(said.contains(crossed), "{said}");
    // Redis lets scripts from before there were first lines reach every slot that is served here.
    assert_eq!(eval("return redis.call('set', 'elsewhere', 1)", &["{t}a"]), "OK");
    let allowed = "#!lua flags=allow-cross-slot-keys\n redis.call('set', 'a', 1) \
                   return redis.call('set', 'b', 1)";
    assert_eq!(eval(allowed, &[]), "OK");
    let said = eval("#!lua flags=no-cluster\n return 1", &[]);
    assert!(said.contains("Can not run script on cluster"), "{said}");
    assert!(eval("return 1", &["a", "b"]).contains("CROSSSLOT"));
}

#[test]
fn a_script_that_takes_too_long_can_be_ended_by_others_who_hear_busy_meanwhile() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut looping, mut other) = (node.client(), node.client());
    let stubborn = "local f = function() while 1 do redis.call('ping') end end \
                    while 1 do pcall(f) end";
    for script in ["while true do end", stubborn] {
        looping.send(&["EVAL", script, "0"]);
        looping.send(&["PING"]);
        eventually("others hear of it", || other.ask("PING").starts_with("-BUSY"));
        // Who comes now is let in and hears it, too.
        let mut late = node.client();
        assert!(late.ask("GET a").starts_with("-BUSY"));
        assert_eq!(late.ask("SCRIPT KILL"), "OK");
        let said = text(&looping.receive());
        assert!(said.contains("Script killed by user with SCRIPT KILL"), "{said}");
        assert_eq!(text(&looping.receive()), "PONG");
        assert_eq!(other.ask("PING"), "PONG");
    }
    assert!(other.ask("SCRIPT KILL").starts_with("-NOTBUSY"));
}

#[test]
fn a_script_that_has_written_is_not_ended_half_way_but_by_the_end_of_the_node() {
    let mut node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut looping, mut other) = (node.client(), node.client());
    looping.send(&["EVAL", "redis.call('set', 'a', 1) while true do end", "0"]);
    eventually("others hear of it", || other.ask("PING").starts_with("-BUSY"));
    assert!(other.ask("SCRIPT KILL").starts_with("-UNKILLABLE"));
    assert!(other.ask("SHUTDOWN").starts_with("-BUSY"));
    other.send(&["SHUTDOWN", "NOSAVE"]);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn a_script_ends_after_the_instructions_that_it_may_run_and_what_it_wrote_stays() {
    let node = Node::start(&["--holdfast-script-instructions-max", "1000000"]);
    let mut client = node.client();
    let stubborn = "redis.call('incr', 'a') local f = function() while true do end end \
                    while true do pcall(f) end";
    for count in ["1", "2"] {
        let said = text(&client.call(&["EVAL", stubborn, "0"]));
        assert!(said.contains("more instructions than holdfast-script-instructions-max"), "{said}");
        assert_eq!(client.ask("GET a"), count);
    }
    // Each script has all of them.
    let long = "for i = 1, 100000 do end return 'done'";
    for _ in 0..20 {
        assert_eq!(text(&client.call(&["EVAL", long, "0"])), "done");
    }
    assert_eq!(client.ask("CONFIG SET holdfast-script-instructions-max 0"), "OK");
    let longer = "for i = 1, 3000000 do end return 'done'";
    assert_eq!(text(&client.call(&["EVAL", longer, "0"])), "done");
}

/// The replica kept the key for ever, since nobody would tell it of its end again.
#[test]
fn a_key_that_a_script_finds_expired_goes_on_replicas_though_it_hides_what_it_writes() {
    let mut recorded = Recorded::start();
    recorded.client.ask("DEBUG SET-ACTIVE-EXPIRE 0");
    recorded.client.ask("SET k v PX 1");
    recorded.client.ask("DEBUG SLEEP 0.01");
    let before = recorded.log().len();
    let script = "redis.set_repl(redis.REPL_NONE) redis.call('set', 'unseen', 1) \
                  return redis.call('incr', 'k')";
    assert_eq!(text(&recorded.client.call(&["EVAL", script, "0"])), "1");
    assert_eq!(recorded.log().split_off(before), ["DEL k"]);
}

#[test]
fn transactions_meet_a_long_script_as_other_requests_do() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut looping, mut other) = (node.client(), node.client());
    other.ask("MULTI");
    assert_eq!(other.ask("SET a 1"), "QUEUED");
    looping.send(&["EVAL", "while true do end", "0"]);
    let mut third = node.client();
    eventually("others hear of it", || third.ask("PING").starts_with("-BUSY"));
    assert!(other.ask("EXEC").starts_with("-EXECABORT Transaction discarded because of: BUSY"));
    assert_eq!(third.ask("SCRIPT KILL"), "OK");
    eventually("it is over", || third.ask("GET a") == "nil");
}

#[test]
fn no_key_leaves_in_the_middle_of_a_script_whoever_looks_at_it() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut slow, mut other) = (node.client(), node.client());
    other.ask("SET k v PX 300");
    slow.send(&["EVAL", "while redis.call('exists', 'k') == 1 do end return 'left'", "0"]);
    eventually("others hear of it", || other.ask("PING").starts_with("-BUSY"));
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert_eq!(other.ask("WATCH k"), "OK");
    // The script runs on between two of these replies.
    (0..3).for_each(|_| assert!(other.ask("PING").starts_with("-BUSY")));
    assert_eq!(other.ask("SCRIPT KILL"), "OK");
    let said = text(&slow.receive());
    assert!(said.contains("Script killed by user"), "{said}");
    assert_eq!(other.ask("EXISTS k"), "0");
}

#[test]
fn memory_that_a_script_may_hold_has_an_end() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let greedy = "local t = {} for i = 1, 1e9 do t[i] = string.rep('x', 1e7) .. i end";
    let said = text(&client.call(&["EVAL", greedy, "0"]));
    assert!(said.contains("not enough memory"), "{said}");
    assert_eq!(client.ask("PING"), "PONG");
    assert_eq!(text(&client.call(&["EVAL", "return 1", "0"])), "1");
}

#[test]
fn scripts_ask_for_rights_and_never_run_scripts() {
    let node = Node::start(&["--enable-debug-command", "yes"]);
    let mut client = node.client();
    client.ask("ACL SETUSER bob on >pw +@scripting +set ~x*");
    client.ask("DEBUG SET-DISABLE-DENY-SCRIPTS 1");
    let nested = "return redis.call('eval', 'return 1', 0)";
    let said = text(&client.call(&["EVAL", nested, "0"]));
    assert!(said.contains("not allowed from script"), "{said}");
    client.ask("DEBUG SET-DISABLE-DENY-SCRIPTS 0");
    assert_eq!(client.ask("AUTH bob pw"), "OK");
    let mut may = |line: &str| {
        let script = format!("return redis.acl_check_cmd({line})");
        text(&client.call(&["EVAL", &script, "0"]))
    };
    assert_eq!(may("'set', 'xx', 1"), "1");
    assert_eq!(may("'set', 'yy', 1"), "nil");
    assert_eq!(may("'hset', 'xx', 'f', 1"), "nil");
    let said = text(&client.call(&["EVAL", "return redis.call('get', 'xx')", "0"]));
    assert!(said.contains("no permissions to run the 'get' command"), "{said}");
}

/// Words of the language in any order, and bytes in any order.
fn noise(seed: u64) -> String {
    const TOKENS: &[&str] = &[
        "local ",
        "a",
        "b",
        "=",
        "(",
        ")",
        "{",
        "}",
        "function ",
        " end ",
        "if ",
        " then ",
        "for ",
        " do ",
        "while ",
        "return ",
        "..",
        "#",
        "'x'",
        "1",
        "nil",
        ",",
        "redis.call",
        "pcall",
        "redis",
        "[",
        "]",
        "not ",
        "error",
        "coroutine.wrap",
        "string.rep",
        "unpack",
        "_G",
        "setmetatable",
        "table.concat",
        "'\\255'",
        "1e308",
        "-",
        "*",
        "tostring",
        "KEYS",
        "\n",
    ];
    let mut next = holdfast_testkit::xorshift(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut next = || next() as usize;
    let count = next() % 40;
    if seed.is_multiple_of(5) {
        return (0..count).map(|_| char::from((next() % 128) as u8)).collect();
    }
    (0..count).map(|_| TOKENS[next() % TOKENS.len()]).collect()
}

#[test]
fn no_text_of_a_script_ends_the_node() {
    let node = Node::start(&["--busy-reply-threshold", "50"]);
    let (mut client, mut guard) = (node.client(), node.client());
    for seed in 0..3000 {
        client.send(&["EVAL", &noise(seed), "1", "k"]);
        while client.is_silent_for(std::time::Duration::from_millis(200)) {
            guard.ask("SCRIPT KILL");
        }
        client.receive();
    }
    assert_eq!(guard.ask("PING"), "PONG");
}

/// Values in an aggregate.
fn elements(value: &Value) -> usize {
    match value {
        Value::Array(all) | Value::Set(all) => all.len(),
        Value::Map(pairs) => 2 * pairs.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_script_may_read_and_return_more_values_than_lua_lends_to_the_host() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let fill = "for i = 1, 20000 do redis.call('rpush', KEYS[1], 'e' .. i) \
                redis.call('sadd', KEYS[2], 'm' .. i) end \
                return redis.call('lrange', KEYS[1], 0, -1)";
    let said = text(&client.call(&["EVAL", fill, "2", "list", "set"]));
    assert!(said.starts_with("[e1 e2 "), "{}", &said[..said.len().min(200)]);
    assert!(said.contains("e20000"), "{}", &said[..said.len().min(200)]);
    for resp in ["2", "3"] {
        client.call(&["HELLO", resp]);
        let count = "redis.setresp(3) local s = redis.call('smembers', KEYS[1]).set \
                     local n = 0 for _ in pairs(s) do n = n + 1 end return n";
        assert_eq!(text(&client.call(&["EVAL", count, "1", "set"])), "20000");
        let whole = "redis.setresp(3) return redis.call('smembers', KEYS[1])";
        assert_eq!(elements(&client.call(&["EVAL", whole, "1", "set"])), 20_000);
        let map = "redis.setresp(3) local m = {} for i = 1, 20000 do m['k' .. i] = 'v' .. i end \
                   return {map = m}";
        assert_eq!(elements(&client.call(&["EVAL", map, "0"])), 40_000);
    }
    let many = "local t = {} for i = 1, 7900 do t[i] = 'x' .. i end \
                return redis.call('del', unpack(t))";
    assert_eq!(text(&client.call(&["EVAL", many, "0"])), "0");
}

#[test]
fn any_number_of_scripts_may_be_known_and_those_that_only_eval_brought_give_way() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let loaded = text(&client.call(&["SCRIPT", "LOAD", "return 'loaded'"]));
    for n in 0..20_000 {
        client.send(&["EVAL", &format!("return {n}"), "0"]);
        if n % 100 == 99 {
            for n in n - 99..=n {
                assert_eq!(text(&client.receive()), n.to_string());
            }
        }
    }
    assert_eq!(info(&mut client, "number_of_cached_scripts"), "501");
    assert_eq!(text(&client.call(&["EVALSHA", &loaded, "0"])), "loaded");
    for n in 0..9000 {
        client.call(&["SCRIPT", "LOAD", &format!("return -{n}")]);
    }
    assert_eq!(text(&client.call(&["EVAL", "return 'still'", "0"])), "still");
    assert_eq!(text(&client.call(&["EVALSHA", &loaded, "0"])), "loaded");
}

#[test]
fn after_a_script_that_filled_all_memory_the_next_one_finds_room() {
    // Lua collects only when what it holds has doubled; with half of the bound held as waste,
    // every allocation failed before that, and every script with it, for ever.
    let node = Node::start(&[]);
    let mut client = node.client();
    let fills = "local t = {} for i = 1, 1e9 do t[i] = i .. ('x'):rep(1e5) end";
    for _ in 0..2 {
        let said = text(&client.call(&["EVAL", fills, "0"]));
        assert!(said.contains("not enough memory"), "{said}");
        assert_eq!(text(&client.call(&["EVAL", "return #{1}", "0"])), "1");
    }
    let stops = "collectgarbage('stop') for i = 1, 1e5 do local t = {i} end return 1";
    for _ in 0..3 {
        assert_eq!(text(&client.call(&["EVAL", stops, "0"])), "1");
    }
}

#[test]
fn a_result_that_shares_its_parts_does_not_grow_without_bound() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let shares = "local t, text = {}, ('x'):rep(1e6) for i = 1, 1e5 do t[i] = text end return t";
    let said = text(&client.call(&["EVAL", shares, "0"]));
    assert!(said.contains("the script's result is too large"), "{said}");
    assert_eq!(client.ask("PING"), "PONG");
}

#[test]
fn what_takes_long_inside_one_function_of_the_language_can_be_ended_too() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut looping, mut other) = (node.client(), node.client());
    for script in [
        // A pattern with more ways to match than anybody can wait for.
        "local s = ('a'):rep(60) return s:find(('a-'):rep(30) .. 'b')",
        "return ('x'):rep(1000000):gsub('.-.-.-y', '')",
        // Much to compare for the sorter.
        "local x = ('x'):rep(2^25) local t, a, b = {}, x .. 1, x .. 2 \
         for i = 1, 100000 do t[i] = i % 2 == 0 and a or b end table.sort(t)",
        // Tables that share parts, for the writers.
        "local t = {} for i = 1, 900 do t = {t, t} end return cjson.encode(t)",
    ] {
        looping.send(&["EVAL", script, "0"]);
        eventually("others hear of it", || other.ask("PING").starts_with("-BUSY"));
        assert_eq!(other.ask("SCRIPT KILL"), "OK");
        let said = text(&looping.receive());
        assert!(said.contains("Script killed by user with SCRIPT KILL"), "{script}: {said}");
        assert_eq!(other.ask("PING"), "PONG");
    }
}

#[test]
fn a_script_that_is_debugged_stops_at_its_lines_and_shows_what_it_does() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(client.ask("SCRIPT DEBUG SYNC"), "OK");
    let script = "local n = redis.call('incr', KEYS[1])\nredis.debug({n, a = 'b'})\n\
                  redis.call('incr', KEYS[1])\nreturn n";
    assert!(text(&client.call(&["EVAL", script, "1", "k"])).contains("Stopped at 1"));
    for (command, reported) in [
        ("step", "<redis> incr k <reply> (integer) 1 * Stopped at 2"),
        ("break 4", "#4   return n"),
        ("continue", "<debug> line 2: {1; \"a\"=\"b\"} * Stopped at 4, stop reason = break point"),
        ("redis get k", "<reply> \"2\""),
        ("eval KEYS[1] .. redis.call('get', 'k')", "<retval> \"k2\""),
        (r#"eval loadstring("return(7)","@user_script")()"#, "<retval> 7"),
        ("trace", "->#4"),
        ("c", "<endsession>"),
    ] {
        let answer = client.ask(command);
        assert!(answer.contains(reported), "{command}: {answer}");
    }
    assert_eq!(client.receive(), Value::Integer(1));
    assert_eq!(text(&node.client().call(&["EVAL", script, "1", "k"])), "3");
}

#[test]
fn a_script_that_stands_in_the_debugger_ends_by_a_command_or_with_its_client() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let mut other = node.client();
    for (command, goes) in [("help", false), ("eval while 1 do end", false), ("help", true)] {
        let mut client = node.client();
        client.ask("SCRIPT DEBUG SYNC");
        client.call(&["EVAL", "return 1", "0"]);
        client.send_raw(format!("{command}\r\n").as_bytes());
        assert!(other.ask("PING").starts_with("-BUSY"));
        if goes {
            drop(client);
        } else {
            assert_eq!(other.ask("SCRIPT KILL"), "OK");
        }
        eventually("it has ended", || other.ask("PING") == "PONG");
    }
}

#[test]
fn the_memory_limit_can_change_at_run_time() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let script =
        "local s, t = string.rep('x', 2^20), {} for i = 1, 300 do t[i] = i .. s end return #t";
    assert!(text(&client.call(&["EVAL", script, "0"])).contains("memory"));
    assert_eq!(client.ask("CONFIG SET holdfast-lua-memory-limit 512mb"), "OK");
    assert_eq!(text(&client.call(&["EVAL", script, "0"])), "300");
}
