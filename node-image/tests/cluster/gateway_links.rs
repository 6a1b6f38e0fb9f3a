//! Real nodes serve the links of a fake gateway: authentication, flow control and sessions.

mod ending;
mod fake;
mod keyspace;
mod listeners;

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use holdfast_testkit::{TIMEOUT, eventually, field};
use holdfast_wire::gateway::{Frame, MAGIC, WINDOW_BYTES};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::nodes::{Cluster, PASSWORD, Server, free_port};
use fake::{CLIENT_IDS, Link, dial};

/// One node with every slot, and a link to it.
fn single(options: &[&str]) -> (Cluster, Link) {
    let cluster = Cluster::create(1, 0, options);
    let link = Link::to(&cluster.nodes[0]);
    (cluster, link)
}

fn await_field(node: &Server, name: &str, value: &str) {
    eventually(&format!("{name} is {value}"), || field(&node.ask("INFO"), name) == value);
}

#[test]
fn a_link_needs_the_secret_a_data_node_and_a_short_hello() {
    let start = |root: &std::path::Path| {
        let arbiter = Server::node(root, &["--holdfast-arbiter", "yes"]);
        let open = Server::node(root, &["--control-port", "0", "--control-password-file", ""]);
        vec![Server::node(root, &[]), arbiter, open]
    };
    let cluster = Cluster::unjoined(start);
    let cases = [("wrong", "another control password"), (PASSWORD, "arbiter"), ("", "has no")];
    for (node, (password, reason)) in cluster.nodes.iter().zip(cases) {
        let link = Link::over(dial(node), 1, password);
        let refusal = link.next();
        assert!(refusal.starts_with("refused: ") && refusal.contains(reason), "{refusal}");
        assert_eq!((link.next().as_str(), link.state().view.is_some()), ("closed", false));
    }
    let mut socket = dial(&cluster.nodes[0]);
    socket.set_read_timeout(Some(Duration::from_secs(8))).unwrap();
    let mut long = MAGIC.to_vec();
    Frame::Refused("x".repeat(5000)).encode(&mut long);
    socket.write_all(&long[..20]).unwrap();
    assert!(!socket.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    assert_eq!(Link::to(&cluster.nodes[0]).view().slots, []);
}

#[test]
fn a_new_link_of_the_same_gateway_closes_the_former_with_its_streams() {
    let (cluster, former) = single(&[]);
    let node = &cluster.nodes[0];
    former.open().run("BLPOP list 0; INCR overtaken", &["blocked 0s"]);
    let other = Link::over(dial(node), 2, PASSWORD);
    other.open().run("PING", &["PONG"]);
    let link = Link::to(node);
    link.open().run("RPUSH list a; LLEN list; EXISTS overtaken", &["1", "1", "0"]);
    assert_eq!(former.next(), "closed");
    other.open().run("PING", &["PONG"]);
}

#[test]
fn a_link_uses_tls_as_the_bus_does_and_a_certificate_names_a_user() {
    let folder = tempfile::tempdir().unwrap();
    super::tls::certificates(folder.path());
    let [ca, cert, key] =
        ["ca", "cert", "key"].map(|name| folder.path().join(name).display().to_string());
    let files = ["--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let port = free_port().to_string();
    let more = ["--tls-port", &port, "--tls-transition", "yes", "--tls-auth-clients-user", "CN"];
    let (cluster, plain) = single(&[&files[..], &more].concat());
    let node = &cluster.nodes[0];
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_file(cert).unwrap()];
    let config = holdfast_pki::client(roots).unwrap();
    let config = config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap());
    let name = "localhost".try_into().unwrap();
    let mut session = rustls::ClientConnection::new(Arc::new(config.unwrap()), name).unwrap();
    let mut socket = dial(node);
    eventually("the handshake ends", || {
        session.complete_io(&mut socket).is_ok() && !session.is_handshaking()
    });
    let secured = Link::over(rustls::StreamOwned::new(session, socket), 2, PASSWORD);

    assert_eq!(node.ask("ACL SETUSER alice on +@all ~*"), "OK");
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "alice");
    let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let alice = secured.open_with(|opening| {
        (opening.is_first, opening.certificate) = (true, certificate.der().to_vec());
    });
    alice.run("ACL WHOAMI; SETRANGE large 199999 x", &["session", "alice", "200000"]);
    assert_eq!(alice.ask("GET large").len(), 200_000);

    let waiting = plain.open();
    waiting.run("BLPOP list 0", &["blocked"]);
    assert_eq!(node.ask("CONFIG SET tls-cluster yes tls-transition no"), "OK");
    waiting.expect(&["Retry"]);
    assert!(plain.next().contains("tls-cluster"));
    alice.run("PING", &["PONG"]);
}

#[test]
fn a_stream_without_credit_delays_nobody_and_has_the_output_limit() {
    let (cluster, link) = single(&[]);
    let (slow, other) = (link.open(), link.open());
    slow.run("SETRANGE large 999999 x", &["1000000"]);
    link.send(&Frame::Credit(slow.id, ":1000000\r\n".len() as u32));
    slow.send("GET large; PING");
    let received = || link.state().partial[&slow.id].len();
    eventually("the window is full", || received() == WINDOW_BYTES as usize);
    other.run("STRLEN large", &["1000000"]);
    assert_eq!(received(), WINDOW_BYTES as usize);
    link.send(&Frame::Credit(slow.id, 800_000));
    assert_eq!((slow.next().len(), slow.next().as_str()), (1_000_000, "PONG"));

    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "normal 1500000 0 0"];
    assert_eq!(cluster.nodes[0].open().call(&limit).unwrap(), "OK");
    slow.run("GET large; GET large", &["Closed"]);
    assert_eq!(cluster.nodes[0].ask("CONFIG SET client-query-buffer-limit 1mb"), "OK");
    other.run("BLPOP list 0", &["blocked"]);
    (0..20).for_each(|_| other.send(&format!("ECHO {}", "x".repeat(60_000))));
    other.expect(&["Closed"]);
}

#[test]
fn a_busy_script_leaves_the_link_alive_and_can_be_killed_through_it() {
    let (cluster, link) = single(&["--busy-reply-threshold", "2000"]);
    let (running, other) = (link.open(), link.open());
    let listener = link.listen("SUBSCRIBE first");
    running.send("EVAL repeat\tuntil(false) 0");
    let before = link.state().heartbeats;
    other.run("GET key", &["-BUSY"]);
    assert!(link.state().heartbeats >= before + 3);
    running.send("ECHO later");
    listener.send("SUBSCRIBE second");
    let stopped = link.open();
    link.send(&Frame::Stop(stopped.id));
    stopped.expect(&["Retry"]);
    let second = Link::over(dial(&cluster.nodes[0]), 2, PASSWORD);
    second.open().run("SCRIPT KILL", &["OK"]);
    running.expect(&["-ERR Script killed", "later"]);
    listener.expect(&["OK"]);

    // A stream that is stopped during its own script still gets that reply.
    running.send("EVAL repeat\tuntil(false) 0; ECHO never");
    other.run("GET key", &["-BUSY"]);
    link.send(&Frame::Stop(running.id));
    other.run("SCRIPT KILL", &["OK"]);
    running.expect(&["-ERR Script killed", "Retry"]);
}

#[test]
fn a_stream_is_one_client_of_a_plain_primary_beyond_maxclients() {
    let cluster = Cluster::create(1, 1, &[]);
    let link = Link::to(&cluster.nodes[1]);
    let (client, admin) = (link.open(), link.open());
    admin.run("CONFIG SET maxclients 1 timeout 1", &["OK"]);
    let id = CLIENT_IDS + client.id;
    let listener =
        link.open_with(|it| (it.client_id, it.is_listener, it.has_marks) = (id, true, true));
    listener.run("SUBSCRIBE a b", &["OK"]);
    assert_eq!(client.ask("CLIENT ID"), id.to_string());
    assert!(client.ask("HELLO").contains(&format!("id, {id}, mode, standalone, role, master")));
    let info = client.ask("INFO");
    let fields = ["redis_mode", "cluster_enabled", "role", "master_host", "connected_clients"];
    assert_eq!(fields.map(|name| field(&info, name)), ["standalone", "0", "master", "", "2"]);
    client.run("ROLE; CLUSTER SLOTS; SYNC; SUBSCRIBE c", &["[master", "-ERR", "-ERR", "-ERR"]);
    cluster.nodes[1].assert_for(Duration::from_secs(3), "it stays", || client.try_next().is_none());
    let list = admin.ask("CLIENT LIST TYPE pubsub");
    assert!(list.starts_with(&format!("id={id} addr=192.0.2.1:1 laddr=192.0.2.2:6379 ")), "{list}");
    assert!(list.lines().count() == 1 && list.contains(" sub=2 "), "{list}");
    admin.run(&format!("CLIENT KILL ID {id}"), &["1"]);
    client.expect(&["Closed"]);
    listener.expect(&["Closed"]);
}

#[test]
fn a_session_is_reported_before_its_reply_and_continues_on_another_stream() {
    let (cluster, _) = super::standalone::shard(&[]);
    let link = Link::to(&cluster.nodes[0]);
    let resume = |session| {
        let stream = link.open();
        link.send(&Frame::Session(stream.id, session));
        stream
    };
    let first = link.open_with(|opening| opening.is_first = true);
    first.expect(&["session"]);
    let open = link.state().session.clone();
    assert!(open.is_authenticated && !open.is_resp3);
    first.run("ACL SETUSER app on >secret +@all ~*; CONFIG SET requirepass pw", &["OK", "OK"]);
    link.open_with(|_| {}).run("GET key", &["-NOAUTH"]);
    resume(open.clone()).run("GET key", &["(nil)"]);

    first.run("AUTH app wrong; PING; CLIENT GETNAME", &["-WRONGPASS", "PONG", "(nil)"]);
    first.run("HELLO 3 AUTH app secret SETNAME worker", &["session", "[server"]);
    first.run("MULTI; SELECT 3; EXEC", &["session", "OK", "QUEUED", "[OK]"]);
    for change in ["SETINFO lib-name lib", "NO-EVICT on", "NO-TOUCH on", "CAPA redirect"] {
        first.run(&format!("CLIENT {change}"), &["session", "OK"]);
    }
    first.run("CLIENT TRACKING on BCAST PREFIX user:", &["session", "OK"]);
    let session = link.state().session.clone();
    assert!(session.is_resp3 && session.is_tracking && session.is_broadcast);
    assert!(!String::from_utf8_lossy(&session.state).contains("secret"));
    first.run("RESET", &["session", "RESET"]);
    assert!(!link.state().session.is_authenticated);

    let admin = resume(open);
    admin.run("ACL SETUSER app off resetpass", &["OK"]);
    let second = resume(session.clone());
    let info = second.ask("CLIENT INFO");
    for part in ["name=worker", "flags=tBeT capa=r db=3", "user=app", "resp=3 lib-name=lib"] {
        assert!(info.contains(part), "{part} in {info}");
    }
    admin.run("SET user:1 x", &["OK"]);
    second.expect(&[">[invalidate, [user:1]]"]);
    admin.run("ACL DELUSER app", &["1"]);
    second.expect(&["Closed"]);
    resume(session.clone()).run("SET denied 1", &["Denied: ERR The user 'app'"]);
    let mut later = session;
    later.state = br#"{"authenticated":true,"db":99,"of_a_later_release":1}"#.into();
    resume(later).run("SET denied 1", &["Denied: ERR The database 99"]);
    admin.run("EXISTS denied", &["0"]);
}

#[test]
fn a_wait_for_keys_is_reported_and_can_be_timed_stopped_and_closed() {
    let (cluster, link) = single(&[]);
    let (client, other) = (link.open(), link.open());
    client.run("PING; BLPOP list 100", &["PONG", "blocked 100s"]);
    other.run("RPUSH list a", &["1"]);
    client.expect(&["woken", "[list, a]"]);
    client.run("WAIT 1 10", &["0"]);

    link.send(&Frame::Timeout(client.id, 50));
    client.run("BLPOP list 0", &["blocked 10s", "(nil)"]);
    client.run("BLPOP list 0", &["blocked 0s"]);
    other.run(&format!("CLIENT UNBLOCK {} ERROR", CLIENT_IDS + client.id), &["1"]);
    client.expect(&["-UNBLOCKED"]);

    other.run("XADD log 5-1 a b", &["5-1"]);
    client.run("XREAD BLOCK 0 STREAMS log $", &["blocked 0s [XREAD, BLOCK, 0, STREAMS, log, 5-1]"]);
    other.run("DEL log", &["1"]);
    client.expect(&["woken", "blocked 0s [XREAD"]);
    client.send("INCR never");
    link.send(&Frame::Stop(client.id));
    client.expect(&["Retry"]);

    let gone = link.open();
    gone.send("WAIT 1 50; INCR ran; BLPOP list 0; INCR never");
    link.send(&Frame::Close(gone.id));
    eventually("its requests run", || other.ask("GET ran") == "1");
    other.run("RPUSH list b; LLEN list; EXISTS never", &["1", "1", "0"]);
    await_field(&cluster.nodes[0], "connected_clients", "2");
    assert_eq!((gone.try_next(), client.try_next()), (None, None));
}

#[test]
fn nothing_is_popped_for_a_gateway_that_is_silent_or_does_not_read() {
    let (cluster, link) = single(&[]);
    let (node, worker) = (&cluster.nodes[0], link.open());
    let pause = || node.assert_for(Duration::from_millis(1500), "", || worker.try_next().is_none());
    worker.run("BLPOP jobs 0", &["blocked"]);
    link.state().is_silent = true;
    pause();
    assert_eq!([node.ask("RPUSH jobs a"), node.ask("LLEN jobs")], ["1", "1"]);
    link.state().is_silent = false;
    worker.expect(&["woken", "[jobs, a]"]);

    worker.run("BLPOP jobs 0", &["blocked"]);
    assert_eq!(node.ask("SETRANGE large 199999 x"), "200000");
    link.state().is_deaf = true;
    let readers: Vec<_> = (0..200).map(|_| link.open()).collect();
    readers.iter().for_each(|reader| reader.send("GET large"));
    await_field(node, "keyspace_hits", "201");
    pause();
    assert_eq!([node.ask("RPUSH jobs b"), node.ask("LLEN jobs")], ["1", "1"]);
    link.state().is_deaf = false;
    let is_reply = |event: &String| event.starts_with('[');
    assert_eq!(std::iter::repeat_with(|| worker.next()).find(is_reply).unwrap(), "[jobs, b]");
    assert!(readers.iter().all(|reader| reader.next().len() == 200_000));

    worker.run("BLPOP jobs 0", &["blocked"]);
    link.state().is_silent = true;
    let began = std::time::Instant::now();
    assert_eq!(link.next(), "closed");
    assert!((Duration::from_secs(9)..TIMEOUT).contains(&began.elapsed()));
    await_field(node, "blocked_clients", "0");
}
