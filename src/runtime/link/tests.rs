//! Tests of node connections against a scripted node.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const NODE: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

/// A mock control port. It replies according to the command's arguments, and records the commands
/// that it receives.
async fn node(
    replies: impl Fn(&str) -> String + Clone + Send + 'static,
) -> (Endpoint, std::sync::Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = listener.local_addr().unwrap();
    let heard = std::sync::Arc::new(Mutex::new(Vec::new()));
    let reported = std::sync::Arc::clone(&heard);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(converse(stream, replies.clone(), std::sync::Arc::clone(&reported)));
        }
    });
    let at = Endpoint {
        cluster: cluster(),
        pod_uid: "p".into(),
        address: socket.ip(),
        port: socket.port(),
    };
    (at, heard)
}

fn cluster() -> ClusterKey {
    ClusterKey { namespace: "db".into(), name: "cache".into() }
}

fn links() -> Links {
    Links::new(tokio::sync::mpsc::unbounded_channel().0)
}

async fn converse(
    mut stream: TcpStream,
    replies: impl Fn(&str) -> String,
    reported: std::sync::Arc<Mutex<Vec<String>>>,
) {
    let mut text = String::new();
    let mut buffer = [0; 4096];
    while let Ok(n @ 1..) = stream.read(&mut buffer).await {
        text.push_str(std::str::from_utf8(&buffer[..n]).unwrap());
        while let Some((args, rest)) = first_request(&text) {
            text = rest;
            reported.lock().unwrap().push(args.clone());
            let reply = replies(&args);
            if reply == "close" {
                return;
            }
            if reply == "later" {
                stream.write_all(b"+OK\r\n").await.unwrap();
                tokio::time::sleep(WAKE_AGE_MIN + WAKE_AGE_MIN / 2).await;
                return;
            }
            if reply != "silence" {
                stream.write_all(reply.as_bytes()).await.unwrap();
            }
        }
    }
}

fn first_request(text: &str) -> Option<(String, String)> {
    let mut lines = text.split_inclusive("\r\n");
    let count: usize = lines.next()?.trim().strip_prefix('*')?.parse().ok()?;
    let mut args = Vec::new();
    for _ in 0..count {
        lines.next()?;
        args.push(lines.next()?.strip_suffix("\r\n")?.to_owned());
    }
    Some((args.join(" "), lines.collect()))
}

fn good(line: &str) -> String {
    match line {
        "CLUSTER MYID" => format!("$40\r\n{NODE}\r\n"),
        "HOLDFAST STATE" => "$14\r\n{\"bootId\":\"2\"}\r\n".to_owned(),
        _ => "+OK\r\n".to_owned(),
    }
}

fn command(line: &str) -> Cmd {
    let mut line = line.split(' ');
    let mut cmd = redis::cmd(line.next().unwrap());
    line.for_each(|arg| {
        cmd.arg(arg);
    });
    cmd
}

#[tokio::test]
async fn a_command_comes_after_the_token_and_after_the_node_has_said_who_it_is() {
    let (at, heard) = node(good).await;
    let links = links();
    links
        .send_to_process(&at, "secret", 7, (NODE, None), &command("CLUSTER BUMPEPOCH"))
        .await
        .unwrap();
    let heard = heard.lock().unwrap().clone();
    let expected =
        ["AUTH holdfast secret", "HOLDFAST FENCE 7", "CLUSTER MYID", "CLUSTER BUMPEPOCH"];
    assert_eq!(heard, expected);
}

#[tokio::test]
async fn nothing_is_requested_from_another_node_than_the_one_that_was_meant() {
    let (at, heard) = node(good).await;
    let other = "b".repeat(40);
    let request = command("CLUSTER BUMPEPOCH");
    let error = links().send_to_process(&at, "s", 7, (&other, None), &request).await.unwrap_err();
    assert!(matches!(error, LinkError::OtherNode { .. }), "{error}");
    assert!(!heard.lock().unwrap().contains(&"CLUSTER BUMPEPOCH".to_owned()));
}

#[tokio::test]
async fn nothing_is_requested_from_a_node_that_has_restarted_since_it_was_observed() {
    let ((at, heard), links) = (node(good).await, links());
    let request = command("CLUSTER FAILOVER TAKEOVER");
    let send = |boot_id| links.send_to_process(&at, "s", 7, (NODE, Some(boot_id)), &request);
    let count = |line: &str| heard.lock().unwrap().iter().filter(|one| *one == line).count();
    assert!(matches!(send("1").await, Err(LinkError::OtherNode { .. })));
    assert_eq!(count("CLUSTER FAILOVER TAKEOVER"), 0);
    send("2").await.unwrap();
    assert_eq!((count("CLUSTER FAILOVER TAKEOVER"), count("HOLDFAST STATE")), (1, 1));
}

#[tokio::test]
async fn nothing_is_requested_once_a_later_operator_was_seen() {
    let fenced = |line: &str| match line {
        "HOLDFAST FENCE 7" => "-FENCED a higher token 8 was seen\r\n".to_owned(),
        _ => good(line),
    };
    let (at, heard) = node(fenced).await;
    let request = command("CLUSTER BUMPEPOCH");
    let error = links().send_to_process(&at, "s", 7, (NODE, None), &request).await.unwrap_err();
    assert!(matches!(error, LinkError::Fenced { .. }), "{error}");
    assert!(!heard.lock().unwrap().contains(&"CLUSTER BUMPEPOCH".to_owned()));
}

#[tokio::test]
async fn a_connection_is_kept_and_made_again_when_it_broke() {
    let (at, heard) = node(|args| match args {
        "QUIT" => "close".to_owned(),
        _ => good(args),
    })
    .await;
    let links = links();
    links.ask(&at, "s", &command("PING")).await.unwrap();
    links.ask(&at, "s", &command("PING")).await.unwrap();
    assert_eq!(heard.lock().unwrap().len(), 3);
    links.ask(&at, "s", &command("QUIT")).await.unwrap_err();
    links.ask(&at, "s", &command("PING")).await.unwrap();
    let logins = heard.lock().unwrap().iter().filter(|w| w.starts_with("AUTH")).count();
    assert!(logins >= 2, "{logins}");
}

#[tokio::test]
async fn a_node_that_never_answers_costs_its_second_and_no_more() {
    let (at, _) = node(|args| match args {
        "PING" => "silence".to_owned(),
        _ => good(args),
    })
    .await;
    let links = links();
    let ping = command("PING");
    let ask = tokio::time::timeout(20 * DEADLINE, links.ask(&at, "s", &ping));
    let error = ask.await.expect("the deadline of the exchange").unwrap_err();
    assert!(matches!(error, LinkError::Deadline(_) | LinkError::Broken { .. }), "{error}");
}

#[tokio::test]
async fn the_node_s_own_message_reaches_the_error_and_the_password_does_not() {
    let (at, _) = node(|args| match args {
        "CLUSTER FORGET x" => "-ERR Unknown node x\r\n".to_owned(),
        _ => good(args),
    })
    .await;
    let links = links();
    let error = links.ask(&at, "hush", &command("CLUSTER FORGET x")).await.unwrap_err().to_string();
    assert!(error.contains("CLUSTER FORGET") && error.contains("Unknown node x"), "{error}");
    assert!(!error.contains("hush"));
}

#[tokio::test]
async fn a_connection_that_breaks_while_nobody_asks_wakes_its_cluster() {
    let (at, _) = node(|args| match args {
        "HANGUP" => "later".to_owned(),
        _ => good(args),
    })
    .await;
    let (broken, mut news) = tokio::sync::mpsc::unbounded_channel();
    let links = Links::new(broken);
    links.ask(&at, "s", &command("HANGUP")).await.unwrap();
    let woken = tokio::time::timeout(20 * DEADLINE, news.recv()).await;
    assert_eq!(woken.expect("news of the broken connection"), Some(cluster()));
}
