//! Requests to an API server through `kubectl proxy`.
//!
//! Starting kubectl for every poll would take CPU time from the pods whose pauses are measured.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;

use crate::context::command;

/// The API server of the chosen context.
pub static API: LazyLock<Api> = LazyLock::new(|| Api::through(&[]));

/// A client of one API server, through `kubectl proxy`.
pub struct Api {
    address: String,
    _proxy: Child,
}

/// Spawns a program that is terminated when the [`Child`] is dropped or this process exits for any
/// reason. Both close its standard input.
pub fn tethered(args: &[&str]) -> Child {
    let mut shell = command("sh");
    shell.args(["-c", r#""$@" & exec >&-; read -r _; kill $!"#, "sh"]).args(args);
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
}

impl Api {
    /// The API server that kubectl reaches with these flags.
    pub fn through(flags: &[&str]) -> Self {
        let mut proxy = tethered(&[&["kubectl", "proxy", "--port=0"], flags].concat());
        let mut serving = String::new();
        BufReader::new(proxy.stdout.as_mut().unwrap()).read_line(&mut serving).unwrap();
        let address = serving.split_whitespace().last().expect("the proxy starts").to_owned();
        Self { address, _proxy: proxy }
    }

    /// The object at a path. `None` if there is none or the server does not respond.
    pub fn get(&self, path: &str) -> Option<Value> {
        let (code, answer) = self.ask("GET", path, "json", &Value::Null)?;
        (code == 200).then_some(answer)
    }

    /// Code and body of the answer. `media` is the body's type, without `application/`.
    pub fn ask(&self, method: &str, path: &str, media: &str, body: &Value) -> Option<(u16, Value)> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/{media}\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let (code, answer) = http(&self.address, &request)?;
        Some((code, serde_json::from_str(&answer).unwrap_or_default()))
    }
}

/// One exchange of HTTP/1.0, whose answer ends with the connection.
pub fn http(address: &str, request: &str) -> Option<(u16, String)> {
    let stream = TcpStream::connect_timeout(&address.parse().ok()?, Duration::from_secs(1));
    let mut stream = stream.ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(20))).ok()?;
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
