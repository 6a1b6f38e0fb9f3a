//! Functions: what is replicated, what they may access, and that none can hang the node.

use crate::effects::Recorded;
use crate::harness::{Client, Node, eventually, info, text};

fn load(client: &mut Client, name: &str, flags: &str, body: &str) {
    let source = format!(
        "#!lua name={name}\nredis.register_function{{function_name='{name}', flags={{{flags}}}, \
         callback=function(keys, argv) {body} end}}"
    );
    assert_eq!(text(&client.call(&["FUNCTION", "LOAD", "REPLACE", &source])), name);
}

#[test]
fn libraries_are_logged_as_they_were_sent_and_calls_as_what_they_did() {
    let mut recorded = Recorded::start();
    recorded.client.ask("SET first 1");
    let before = recorded.log().len();
    let body = "redis.call('set', keys[1], 'v') redis.call('incr', keys[2]) return 1";
    load(&mut recorded.client, "both", "", body);
    recorded.client.ask("FCALL both 2 a n");
    recorded.client.ask("FCALL nope 0");
    recorded.client.ask("FUNCTION DELETE nope");
    recorded.client.ask("FUNCTION DELETE both");
    recorded.client.ask("FUNCTION FLUSH ASYNC");
    let log: Vec<String> =
        recorded.log().split_off(before).into_iter().filter(|l| !l.starts_with("SELECT")).collect();
    assert!(log[0].starts_with("FUNCTION LOAD REPLACE #!lua name=both\n"), "{log:?}");
    let rest =
        ["MULTI", "set a v", "incr n", "EXEC", "FUNCTION DELETE both", "FUNCTION FLUSH ASYNC"];
    let same = log[1..].iter().zip(rest).all(|(line, wanted)| line.eq_ignore_ascii_case(wanted));
    assert!(same && log.len() == rest.len() + 1, "{log:?}");
}

#[test]
fn in_a_cluster_a_function_stays_in_the_slot_of_its_keys_unless_it_says_otherwise() {
    let node = Node::start(&["--cluster-enabled", "yes"]);
    let mut client = node.client();
    client.ask("CLUSTER ADDSLOTSRANGE 0 16383");
    eventually("it serves", || client.ask("GET a") == "nil");
    let write = "for _, key in ipairs(argv) do redis.call('set', key, 1) end return 'done'";
    load(&mut client, "within", "", write);
    load(&mut client, "across", "'allow-cross-slot-keys'", write);
    load(&mut client, "alone", "'no-cluster'", write);
    assert_eq!(client.ask("FCALL within 1 {t}a {t}a {t}b"), "done");
    let crossed = "Script attempted to access keys that do not hash to the same slot";
    for line in ["FCALL within 1 {t}a other", "FCALL within 0 a b"] {
        let said = client.ask(line);
        assert!(said.contains(crossed), "{line}: {said}");
    }
    assert!(client.ask("FCALL within 2 a b").starts_with("-CROSSSLOT"));
    assert_eq!(client.ask("FCALL across 1 {t}a other a b"), "done");
    let said = client.ask("FCALL alone 0");
    assert!(said.contains("Can not run script on cluster, 'no-cluster' flag is set"), "{said}");
    // Slots that are not served here stay out of reach of all of them.
    let slot = client.ask("CLUSTER KEYSLOT far");
    client.ask(&format!("CLUSTER DELSLOTS {slot}"));
    assert!(client.ask("FCALL within 1 far far").starts_with("-CLUSTERDOWN"));
}

#[test]
fn a_function_that_takes_too_long_is_ended_by_function_kill_only() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut looping, mut other) = (node.client(), node.client());
    load(&mut other, "loop", "", "while true do end");
    let guarded = "local f = function() while 1 do redis.call('ping') end end \
                   while 1 do pcall(f) end";
    load(&mut other, "stubborn", "", guarded);
    for name in ["loop", "stubborn"] {
        looping.send(&["FCALL", name, "1", "k", "a"]);
        let busy = "-BUSY Redis is busy running a script. You can only call FUNCTION KILL or \
                    SHUTDOWN NOSAVE.";
        eventually("others hear of it", || other.ask("PING") == busy);
        for line in ["SCRIPT KILL", "FUNCTION LIST", "FUNCTION FLUSH", "FCALL loop 0"] {
            assert_eq!(other.ask(line), busy, "{line}");
        }
        let stats = other.ask("FUNCTION STATS");
        assert!(stats.contains(name) && stats.contains("duration_ms"), "{stats}");
        assert_eq!(other.ask("FUNCTION KILL"), "OK");
        let said = text(&looping.receive());
        assert!(said.contains("Script killed by user"), "{said}");
        assert_eq!(other.ask("PING"), "PONG");
    }
    // And the other way round.
    looping.send(&["EVAL", "while true do end", "0"]);
    eventually("others hear of it", || other.ask("PING").starts_with("-BUSY"));
    for line in ["FUNCTION KILL", "FUNCTION STATS"] {
        assert!(other.ask(line).contains("SCRIPT KILL"), "{line}");
    }
    assert_eq!(other.ask("SCRIPT KILL"), "OK");
    assert!(text(&looping.receive()).contains("Script killed by user"));
    assert!(other.ask("FUNCTION KILL").starts_with("-NOTBUSY"));
}

#[test]
fn a_library_that_never_ends_is_given_up_and_the_node_goes_on() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let endless = "#!lua name=l\nlocal i = 0 while true do i = i + 1 end";
    let said = text(&client.call(&["FUNCTION", "LOAD", endless]));
    assert!(said.contains("FUNCTION LOAD timeout"), "{said}");
    let fills = "#!lua name=l\nlocal t = {} local i = 0 while true do i = i + 1 t[i] = {i} end";
    let said = text(&client.call(&["FUNCTION", "LOAD", fills]));
    assert!(said.starts_with("-ERR Error registering functions"), "{said}");
    load(&mut client, "f", "", "return 'well'");
    assert_eq!(client.ask("FCALL f 0"), "well");
}

#[test]
fn functions_have_a_state_of_their_own_beside_scripts() {
    let node = Node::start(&[]);
    let mut client = node.client();
    load(&mut client, "f", "", "return 'still here'");
    client.ask("SCRIPT FLUSH");
    assert_eq!(client.ask("FCALL f 0"), "still here");
    assert_eq!(info(&mut client, "number_of_functions"), "1");
    assert_eq!(info(&mut client, "number_of_libraries"), "1");
    let held = |client: &mut Client| info(client, "used_memory_vm_functions").parse::<u64>();
    assert!(held(&mut client).unwrap() > 0);
    client.ask("FUNCTION FLUSH");
    assert_eq!(held(&mut client), Ok(0));
    assert_eq!(info(&mut client, "number_of_libraries"), "0");
    assert_eq!(client.ask("FCALL f 0"), "-ERR Function not found");
}

#[test]
fn a_caller_needs_the_rights_for_what_the_function_does() {
    let node = Node::start(&[]);
    let (mut admin, mut caller) = (node.client(), node.client());
    load(&mut admin, "f", "", "return redis.call(unpack(argv))");
    admin.ask("ACL SETUSER caller on nopass +fcall +get +set ~mine:* %R~read:*");
    assert_eq!(caller.ask("AUTH caller x"), "OK");
    assert_eq!(caller.ask("FCALL f 0 set mine:1 v"), "OK");
    assert_eq!(caller.ask("FCALL f 0 get mine:1"), "v");
    assert_eq!(caller.ask("FCALL f 0 get read:1"), "nil");
    for line in ["FCALL f 0 get other", "FCALL f 0 set read:1 v", "FCALL f 0 del mine:1"] {
        let said = caller.ask(line);
        assert!(said.contains("ACL failure in script"), "{line}: {said}");
    }
    assert!(caller.ask("FCALL f 1 other get mine:1").starts_with("-NOPERM"));
    assert!(caller.ask("FUNCTION LIST").starts_with("-NOPERM"));
}

#[test]
fn scripts_that_say_that_they_only_read_come_through_a_pause_of_writes() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.client(), node.client());
    load(&mut client, "reads", "'no-writes'", "return 'read'");
    load(&mut client, "writes", "", "return 'written'");
    assert_eq!(client.ask("CLIENT PAUSE 100000 WRITE"), "OK");
    assert_eq!(client.ask("FCALL reads 0"), "read");
    assert_eq!(client.ask("FCALL_RO reads 0"), "read");
    assert_eq!(text(&client.call(&["EVAL", "#!lua flags=no-writes\nreturn 'r'", "0"])), "r");
    assert_eq!(text(&client.call(&["EVAL_RO", "return 'r'", "0"])), "r");
    for line in ["MULTI", "FCALL reads 0"] {
        client.ask(line);
    }
    assert_eq!(client.ask("EXEC"), "[read]");
    other.send(&["FCALL", "writes", "0"]);
    node.wait_for_blocked(1);
    assert!(other.is_silent_for(std::time::Duration::from_millis(200)));
    assert_eq!(client.ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(text(&other.receive()), "written");
}

#[test]
fn replies_nested_deeper_than_any_stack_leave_the_node_alive() {
    let node = Node::start(&[]);
    let mut client = node.client();
    // A table in itself once ended the node: its reply was written by a function that called
    // itself a thousand times.
    load(&mut client, "deep", "", "local a = {} local b = {a} a[1] = b return a");
    load(&mut client, "maps", "", "local a = {} a.map = {x = a} return a");
    for name in ["deep", "maps"] {
        let mut reader = node.client();
        reader.send(&["FCALL", name, "0"]);
        reader.send(&["SET", name, "answered"]);
        eventually("it is answered", || client.ask(&format!("GET {name}")) == "answered");
    }
    assert_eq!(client.ask("PING"), "PONG");
}
