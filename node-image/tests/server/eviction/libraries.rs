//! Libraries and compiled scripts stay within the memory limit, however short their requests are.

use holdfast_store::rdb::{WriterOptions, libraries_payload, seal_payload};
use holdfast_wire::resp::request::encode;

use super::account::fill;
use super::container::{assert_converges, assert_within_limit, limited_with, replicate};
use super::number;
use super::payloads::compressed;
use crate::harness::{Client, Node, eventually, text};

/// A library whose function `f<number>` has `body`, after `setup` has run.
fn library(number: usize, setup: &str, body: &str) -> String {
    format!(
        "#!lua name=l{number}\n{setup}\nredis.register_function{{function_name='f{number}', \
         flags={{'no-writes'}}, callback=function() {body} end}}"
    )
}

/// Sets `s` to a string of `2^power` bytes.
fn doubling(power: u32) -> String {
    format!("local s='x' for i=1,{power} do s=s..s end")
}

fn load(client: &mut Client, source: &str) -> String {
    text(&client.call(&["FUNCTION", "LOAD", source]))
}

/// The request is refused and adds no library. Afterwards, a small library loads and runs.
fn assert_refused(request: &[&[u8]]) {
    for megabytes in [0, 35] {
        let node = limited_with("noeviction", &[]);
        let mut client = node.client();
        fill(&mut client, megabytes);
        client.send_raw(&encode(request));
        let reply = text(&client.receive());
        assert_within_limit(&node, &format!("with {megabytes} MB of keys"));
        assert!(reply.contains("exceed the memory limit of 64 MiB"), "{reply}");
        assert_eq!(load(&mut client, &library(0, "", "return redis.call('PING')")), "l0");
        assert_eq!(client.ask("FCALL f0 0"), "PONG");
    }
}

#[test]
fn a_payload_that_expands_is_refused() {
    let payload = seal_payload([vec![245], compressed(&vec![b'x'; 80_000_000])].concat());
    assert_refused(&[b"FUNCTION", b"RESTORE", &payload]);
}

#[test]
fn a_payload_of_libraries_that_fit_only_one_by_one_is_refused() {
    let setup = |number| format!("{} s=s..{number}", doubling(20));
    let sources = (0..100).map(|number| library(number, &setup(number), "return s"));
    let payload = libraries_payload(sources, WriterOptions::default());
    assert_refused(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]);
}

#[test]
fn a_library_that_allocates_while_it_loads_is_refused() {
    assert_refused(&[b"FUNCTION", b"LOAD", library(0, &doubling(27), "").as_bytes()]);
}

#[test]
fn a_library_with_large_descriptions_is_refused() {
    let register = "for i=1,200 do \
        redis.register_function{function_name='g'..i, description=s, callback=function() end} end";
    let source = library(0, &format!("{} {register}", doubling(19)), "");
    assert_refused(&[b"FUNCTION", b"LOAD", source.as_bytes()]);
}

/// Takes about 18 times its size in Lua.
fn closures() -> String {
    format!("do local function f() {} end end ", "f=function()end ".repeat(1000)).repeat(300)
}

#[test]
fn a_script_that_compiles_to_too_much_is_refused() {
    assert_refused(&[b"SCRIPT", b"LOAD", closures().as_bytes()]);
    assert_refused(&[b"EVAL", closures().as_bytes(), b"0"]);
}

#[test]
fn a_function_that_keeps_memory_is_stopped_until_its_library_is_deleted() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    let source = library(0, "local t={}", "t[#t+1]=string.rep('x',1e5)..#t return #t");
    assert_eq!(load(&mut client, &source), "l0");
    let replies: Vec<_> = (0..1000).map(|_| client.ask("FCALL f0 0")).collect();
    assert_within_limit(&node, "after the calls");
    assert_eq!(replies[199], "200");
    assert!(replies[999].contains("OOM Functions keep"), "{}", replies[999]);
    assert_eq!(client.ask("FUNCTION DELETE l0"), "OK");
    assert_eq!([load(&mut client, &source), client.ask("FCALL f0 0")], ["l0", "1"]);
}

#[test]
fn libraries_are_dumped_only_if_their_copies_fit() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    let comment = format!("--{}", "x".repeat(100_000));
    for number in 0..350 {
        assert_eq!(load(&mut client, &library(number, &comment, "")), format!("l{number}"));
    }
    let reply = client.ask("FUNCTION DUMP");
    assert_within_limit(&node, "after the dump");
    assert!(reply.contains("exceed the memory limit of 64 MiB"), "{reply:.200}");
}

#[test]
fn a_full_cache_and_its_replica_restore_a_library_of_a_usual_size() {
    let [primary, replica] = [(); 2].map(|()| limited_with("allkeys-lru", &[]));
    replicate(&replica, &primary);
    let mut client = primary.client();
    (0..6000).for_each(|key| _ = client.ask(&format!("SETRANGE k{key} 9999 x")));
    let code = "do local function f(a) return {name='x', count=a+1} end end\n".repeat(2000);
    let payload = libraries_payload([library(0, &code, "return 7")], WriterOptions::default());
    client.send_raw(&encode(&[b"FUNCTION", &b"RESTORE"[..], &payload]));
    assert_eq!(text(&client.receive()), "OK");
    assert_converges(&replica, &primary);
    assert_eq!(replica.client().ask("FCALL_RO f0 0"), "7");
}

#[test]
fn a_payload_with_many_large_libraries_is_restored() {
    let node = limited_with("noeviction", &[]);
    let comment = format!("--{}", "x".repeat(100_000));
    let sources = (0..70).map(|number| library(number, &comment, "return 7"));
    let payload = libraries_payload(sources, WriterOptions::default());
    let mut client = node.client();
    client.send_raw(&encode(&[b"FUNCTION", &b"RESTORE"[..], &payload]));
    assert_eq!([text(&client.receive()), client.ask("FCALL f69 0")], ["OK", "7"]);
}

#[test]
fn a_replica_loads_a_library_that_its_own_clients_could_not() {
    let (primary, replica) = (Node::start(&[]), limited_with("noeviction", &[]));
    let setup = format!("{} local t={{}} for i=1,200 do t[i]=s..i end", doubling(17));
    let source = library(0, &setup, "return #t");
    assert!(load(&mut replica.client(), &source).contains("OOM "));
    replicate(&replica, &primary);
    assert_eq!(load(&mut primary.client(), &source), "l0");
    assert_converges(&replica, &primary);
    assert_eq!(replica.client().ask("FCALL_RO f0 0"), "200");
}

#[test]
fn garbage_and_results_do_not_count_as_kept_memory() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    fill(&mut client, 35);
    let body =
        "local t={} for i=1,100 do t[i]=string.rep('x',1e5)..i end return {#t, t[1], kept=t}";
    assert_eq!(load(&mut client, &library(0, "", body)), "l0");
    for _ in 0..5 {
        let reply = client.ask("FCALL f0 0");
        assert!(reply.contains("100") && reply.contains("xxx"), "{reply:.200}");
    }
}

#[test]
fn a_long_library_name_is_not_copied_for_each_function() {
    let node = limited_with("noeviction", &[]);
    let name = "a".repeat(20_000);
    let code = "local f=function() end for i=1,5000 do redis.register_function('f'..i,f) end";
    assert!(load(&mut node.client(), &format!("#!lua name={name}\n{code}")) == name);
    assert_within_limit(&node, "after the load");
}

/// Runs `code` with 14 MB in `s` that are not UTF-8.
fn assert_message_fits(code: &str) {
    let node = limited_with("noeviction", &[]);
    let script = format!("local s=string.rep('\\255',1e6) s={} {code}", ["s"; 14].join(".."));
    // The reply can be too long for this client's parser.
    let mut client = node.client();
    client.send_raw(&encode(&["EVAL", &script, "0"]));
    let mut other = node.client();
    eventually("the script has run", || other.ask("INFO commandstats").contains("cmdstat_eval:"));
    assert_within_limit(&node, code);
}

#[test]
fn a_long_error_stays_within_the_limit() {
    assert_message_fits("error({err=s})");
}

#[test]
fn a_long_error_reply_stays_within_the_limit() {
    assert_message_fits("return {err=s}");
}

#[test]
fn a_long_log_line_stays_within_the_limit() {
    assert_message_fits("redis.log(redis.LOG_DEBUG,s,s,s,s)");
}

#[test]
fn a_result_that_repeats_a_string_stays_within_the_limit() {
    let node = limited_with("noeviction", &[]);
    let script = "local s,t=string.rep('x',1e6),{} for i=1,200 do t[i]=s end return t";
    let reply = text(&node.client().call(&["EVAL", script, "0"]));
    assert_within_limit(&node, "after the result");
    assert!(reply.contains("exceed"), "{reply:.200}");
}

#[test]
fn short_scripts_are_evicted_by_their_compiled_size() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    let code = format!("local function f() {} end", "f=function()end ".repeat(900));
    for number in 0..100 {
        client.call(&["EVAL", &format!("{code} return {number}"), "0"]);
    }
    let cached = number(&mut client, "number_of_cached_scripts");
    assert!((1..25).contains(&cached), "{cached}");
}

/// The first call of `f0` keeps 5 MB.
fn keep_five_megabytes(client: &mut Client) {
    let body = "for i=#t+1,50 do t[i]=string.rep('x',1e5)..i end return #t";
    assert_eq!(
        [load(client, &library(0, "local t={}", body)), client.ask("FCALL f0 0")],
        ["l0", "50"]
    );
}

/// Allocates `tenths` of a megabyte, which are garbage afterwards.
fn garbage(tenths: usize) -> String {
    format!("local t,s={{}},string.rep('y',1e5) for i=1,{tenths} do t[i]=s..i end")
}

#[test]
fn a_function_gets_the_memory_that_has_just_been_freed() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    keep_five_megabytes(&mut client);
    assert_eq!(load(&mut client, &library(1, "", &format!("{} return #t", garbage(140)))), "l1");
    assert_eq!(client.ask("FCALL f0 0"), "50");
    fill(&mut client, 30);
    let delete = "for i=1,3000 do redis.call('DEL','other'..i) end return 1";
    client.send_raw(&[encode(&["EVAL", delete, "0"]), encode(&["FCALL", "f1", "0"])].concat());
    assert_eq!([(); 2].map(|()| text(&client.receive())), ["1", "140"]);
}

#[test]
fn kept_memory_forces_no_collection_while_there_is_room() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    keep_five_megabytes(&mut client);
    let make = format!("collectgarbage() {} return #t", garbage(10));
    assert_eq!(load(&mut client, &library(1, "", &make)), "l1");
    assert_eq!([client.ask("FCALL f0 0"), client.ask("FCALL f1 0")], ["50", "10"]);
    let with_garbage = number(&mut client, "used_memory_vm_functions");
    assert_eq!(client.ask("FCALL f0 0"), "50");
    assert!(number(&mut client, "used_memory_vm_functions") + 100_000 > with_garbage);
}

/// Holds so many megabytes from the time it is loaded.
fn with_table(number: usize, megabytes: usize) -> String {
    let setup = format!("{} local t={{}} for i=1,{} do t[i]=s..i end", doubling(17), 8 * megabytes);
    library(number, &setup, "return #t")
}

#[test]
fn deleting_a_library_frees_what_it_took_as_it_loaded() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    assert_eq!(load(&mut client, &with_table(0, 6)), "l0");
    assert_eq!(client.ask("FUNCTION DELETE l0"), "OK");
    assert!(number(&mut client, "used_memory_vm_functions") < 1 << 20);
}

#[test]
fn garbage_at_the_time_of_a_load_never_counts_as_kept() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    assert_eq!(load(&mut client, &with_table(0, 6)), "l0");
    let body = format!("collectgarbage() {} return #t", garbage(10));
    assert_eq!(load(&mut client, &library(1, "", &body)), "l1");
    let churn = format!("{} for i=1,80 do local _=s..i end", doubling(17));
    for number in 2..9 {
        assert_eq!(client.ask("FCALL f1 0"), "10");
        assert_eq!(load(&mut client, &library(number, &churn, "")), format!("l{number}"));
    }
    // With kept memory, a call would get half of the free memory, which is less than this.
    assert_eq!(load(&mut client, &library(9, "", &format!("{} return #t", garbage(120)))), "l9");
    fill(&mut client, 30);
    assert_eq!(client.ask("FCALL f9 0"), "120");
}

#[test]
fn the_backup_agent_restores_a_large_library_on_a_full_node() {
    let node = limited_with("noeviction", &[]);
    let mut agent = node.client();
    assert_eq!(agent.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    assert_eq!(agent.ask("HOLDFAST LOAD-BEGIN"), "OK");
    assert_eq!(text(&agent.call(&["HOLDFAST", "LOAD", "SETRANGE a 39999999 x\r\n"])), "OK");
    let source = library(0, &format!("--{}", "x".repeat(2_000_000)), "return 7");
    let payload = libraries_payload([source], WriterOptions::default());
    let request = encode(&[b"FUNCTION", &b"RESTORE"[..], &payload]);
    agent.send_raw(&encode(&[b"HOLDFAST", &b"LOAD"[..], &request]));
    assert_eq!(text(&agent.receive()), "OK");
    assert_within_limit(&node, "after the load");
}
