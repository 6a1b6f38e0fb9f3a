//! An S3 bucket in memory, with faults. A real server would take more CPU time than the cluster.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use percent_encoding::percent_decode_str;

use crate::platform::Undo;

/// Stands for the store's URL in a plan.
pub(crate) const ENDPOINT: &str = "STORE";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Slow,
    Full,
    NotFound,
    Unavailable,
    /// Executes the request, and closes the connection.
    LosesReplies,
}

impl Fault {
    pub(crate) const ALL: [Self; 5] =
        [Self::Slow, Self::Full, Self::NotFound, Self::Unavailable, Self::LosesReplies];
}

pub(crate) struct Store {
    pub(crate) url: String,
    bucket: Arc<Mutex<Bucket>>,
}

#[derive(Default)]
struct Bucket {
    /// The time of an upload is also its ETag.
    objects: BTreeMap<String, (Timestamp, Vec<u8>)>,
    fault: Option<Fault>,
    requests: usize,
}

struct Request {
    method: String,
    key: String,
    /// The query's parameters and the headers.
    fields: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Store {
    pub(crate) fn start(host: &str) -> Self {
        let (listener, bucket) = (TcpListener::bind((host, 0)).unwrap(), Arc::default());
        let url = format!("http://{}", listener.local_addr().unwrap());
        let store = Self { url, bucket: Arc::clone(&bucket) };
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let bucket = Arc::clone(&bucket);
                std::thread::spawn(move || serve(&socket, &bucket));
            }
        });
        store
    }

    pub(crate) fn inject(&self, fault: Fault) -> Undo<'_> {
        self.bucket.lock().unwrap().fault = Some(fault);
        Box::new(|| self.bucket.lock().unwrap().fault = None)
    }

    pub(crate) fn objects(&self) -> usize {
        self.bucket.lock().unwrap().objects.len()
    }

    /// Since the start, whatever their result.
    pub(crate) fn requests(&self) -> usize {
        self.bucket.lock().unwrap().requests
    }

    pub(crate) fn save(&self, directory: &Path) {
        for (key, (_, content)) in &self.bucket.lock().unwrap().objects {
            let path = directory.join(key);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
    }
}

fn serve(mut socket: &TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut input = BufReader::new(socket);
    while let Some(request) = read(&mut input) {
        let fault = bucket.lock().unwrap().fault;
        if fault == Some(Fault::Slow) {
            std::thread::sleep(Duration::from_secs(3));
        }
        let mut locked = bucket.lock().unwrap();
        locked.requests += 1;
        let (status, body) = match fault {
            Some(Fault::Full) if request.method == "PUT" => error(403, "QuotaExceeded"),
            Some(Fault::NotFound) => (404, b"<html>404 Not Found</html>".to_vec()),
            Some(Fault::Unavailable) => error(503, "SlowDown"),
            _ => locked.execute(&request),
        };
        let time = locked.objects.get(&request.key).map_or(Timestamp::UNIX_EPOCH, |it| it.0);
        drop(locked);
        if fault == Some(Fault::LosesReplies) {
            break;
        }
        let (date, length) = (time.strftime("%a, %d %b %Y %T GMT"), body.len());
        let headers = format!("ETag: {time}\r\nLast-Modified: {date}\r\nContent-Length: {length}");
        socket.write_all(format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n").as_bytes())?;
        socket.write_all(if request.method == "HEAD" { &[] } else { &body })?;
    }
    Ok(())
}

fn read(input: &mut BufReader<&TcpStream>) -> Option<Request> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut head = String::new();
    while input.read_line(&mut head).ok().filter(|count| *count > 0)? > 2 {}
    let mut first = head.split(' ');
    let (method, target) = (first.next()?.to_owned(), first.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let parameters = query.split('&').filter_map(|it| it.split_once('='));
    let fields = parameters.chain(head.lines().filter_map(|line| line.split_once(": ")));
    let fields: BTreeMap<_, _> = fields.map(|(name, it)| (name.to_owned(), decode(it))).collect();
    let mut body = vec![0; fields.get("content-length").map_or(0, |it| it.parse().unwrap())];
    input.read_exact(&mut body).ok()?;
    let key = decode(path.splitn(3, '/').nth(2).unwrap_or_default());
    Some(Request { method, key, fields, body })
}

fn error(status: u16, code: &str) -> (u16, Vec<u8>) {
    (status, format!("<Error><Code>{code}</Code><Message>{code}</Message></Error>").into())
}

impl Bucket {
    fn execute(&mut self, Request { method, key, fields, body }: &Request) -> (u16, Vec<u8>) {
        let object = self.objects.get(key);
        let is_other = |tag: &String| object.is_none_or(|it| it.0.to_string() != *tag);
        if fields.get("if-match").is_some_and(is_other)
            || fields.contains_key("if-none-match") && object.is_some()
        {
            return error(412, "PreconditionFailed");
        }
        match method.as_str() {
            "GET" if key.is_empty() => return (200, self.list(fields).into()),
            "GET" | "HEAD" => {
                return object.map_or(error(404, "NoSuchKey"), |it| (200, it.1.clone()));
            }
            "PUT" => drop(self.objects.insert(key.clone(), (Timestamp::now(), body.clone()))),
            "DELETE" => drop(self.objects.remove(key)),
            _ => {
                let (body, mut deleted) = (String::from_utf8_lossy(body), String::new());
                for (key, _) in body.split("<Key>").filter_map(|it| it.split_once("</Key>")) {
                    self.objects.remove(key);
                    deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
                }
                return (200, format!("<DeleteResult>{deleted}</DeleteResult>").into());
            }
        }
        (200, Vec::new())
    }

    fn list(&self, fields: &BTreeMap<String, String>) -> String {
        let field = |name: &str| fields.get(name).map_or("", String::as_str);
        let (prefix, mut files, mut folders) = (field("prefix"), String::new(), Vec::new());
        for (key, (time, content)) in &self.objects {
            let Some(rest) = key.strip_prefix(prefix) else { continue };
            if let Some((name, _)) = rest.split_once('/').filter(|_| field("delimiter") == "/") {
                let folder = format!("<Prefix>{prefix}{name}/</Prefix>");
                folders.push(format!("<CommonPrefixes>{folder}</CommonPrefixes>"));
            } else if key.as_str() > field("start-after") {
                files += &format!("<Contents><Key>{key}</Key><Size>{}</Size>", content.len());
                files += &format!("<LastModified>{time}</LastModified><ETag>{time}</ETag>");
                files += "</Contents>";
            }
        }
        folders.dedup();
        format!("<ListBucketResult>{files}{}</ListBucketResult>", folders.concat())
    }
}
