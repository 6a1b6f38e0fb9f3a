//! The client of S3 against a mock that answers as real stores and proxies do.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use holdfast_wire::backup_agent::Location;

use crate::error::{Reason, lock};
use crate::store::{Bucket, Store};

const SECRET: &str = "a-secret-for-the-mock";

struct Mock {
    port: u16,
    /// The head of each request, in lower case.
    requests: Arc<Mutex<Vec<String>>>,
    secret: tempfile::TempDir,
}

impl Mock {
    fn start(answer: impl Fn(&str) -> (u16, String) + Send + 'static) -> Self {
        let (listener, requests) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::default());
        let (port, seen) = (listener.local_addr().unwrap().port(), Arc::clone(&requests));
        let mock = Self { port, requests, secret: tempfile::tempdir().unwrap() };
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let (mut input, mut head) = (BufReader::new(&socket), String::new());
                while input.read_line(&mut head).unwrap() > 2 {}
                let head = head.to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                input.read_exact(&mut vec![0; length.map_or(0, |n| n.parse().unwrap())]).unwrap();
                let (status, body) = answer(&head);
                lock::<Vec<String>>(&seen).push(head);
                let headers = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
                               Connection: close\r\nContent-Length";
                let reply =
                    format!("HTTP/1.1 {status} X\r\n{headers}: {}\r\n\r\n{body}", body.len());
                (&socket).write_all(reply.as_bytes()).unwrap();
            }
        });
        mock.set("AWS_ACCESS_KEY_ID", "the-key-id");
        mock.set("AWS_SECRET_ACCESS_KEY", SECRET);
        mock
    }

    fn set(&self, entry: &str, value: &str) {
        std::fs::write(self.secret.path().join(entry), value).unwrap();
    }

    fn bucket(&self) -> Bucket {
        let location = Location {
            url: "s3://bucket/path".to_owned(),
            endpoint: Some(format!("http://127.0.0.1:{}", self.port)),
            credentials_dir: Some(self.secret.path().display().to_string()),
            ..Location::default()
        };
        Bucket::new(&location).unwrap()
    }
}

fn error(status: u16, code: &str, message: &str) -> (u16, String) {
    let rest = format!("<StringToSign>{SECRET} the-signed-text</StringToSign>");
    (status, format!("<Error><Code>{code}</Code><Message>{message}</Message>{rest}</Error>"))
}

const OK: (u16, String) = (200, String::new());

#[test]
fn uploads_have_a_checksum_unless_the_store_refuses_it() {
    for (is_required, expected) in [(true, 3), (false, 4)] {
        let mock = Mock::start(move |head| match head.contains("x-amz-checksum-sha256") {
            has if has == is_required => OK,
            _ => error(400, "InvalidRequest", "wrong headers"),
        });
        let bucket = mock.bucket();
        bucket.put("a", vec![1]).unwrap();
        bucket.put("b", vec![2]).unwrap();
        assert!(bucket.replace("c", vec![3], None).unwrap().is_some());
        assert_eq!(lock(&mock.requests).len(), expected);
    }
}

#[test]
fn a_replacement_is_conditional_where_the_store_can_do_that() {
    // A lost race, a store without conditions, and one that finds every ETag different.
    for (status, is_current, is_written) in
        [(412, false, false), (501, true, true), (412, true, true)]
    {
        let refusal = error(status, "Failed", "no");
        let mock =
            Mock::start(move |head| if head.contains("\nif-match") { refusal.clone() } else { OK });
        let mut version = mock.bucket().version("a").unwrap().unwrap();
        version.e_tag = version.e_tag.filter(|_| is_current).or(Some("\"0\"".to_owned()));
        let written = mock.bucket().replace("a", vec![1], Some(&version)).unwrap();
        assert_eq!(written.is_some(), is_written);
        assert!(lock(&mock.requests)[1].contains("\nif-match"));
    }
}

#[test]
fn errors_have_the_explanation_of_the_store_and_no_credentials() {
    let ingress = "<html><head><title>404 Not Found</title></head><body>nginx</body></html>";
    for (answer, reason, part) in [
        (
            error(403, "AccessDenied", "not allowed to use kms:GenerateDataKey"),
            Reason::AccessDenied,
            "kms:GenerateDataKey",
        ),
        (
            error(400, "AuthorizationHeaderMalformed", "expecting 'eu-west-1'"),
            Reason::StoreUnavailable,
            "expecting 'eu-west-1'",
        ),
        (error(403, "QuotaExceeded", "bucket is at its limit"), Reason::StoreFull, "at its limit"),
        (error(404, "NoSuchBucket", "there is none"), Reason::BucketNotFound, "there is none"),
        ((404, ingress.to_owned()), Reason::StoreUnavailable, "404 Not Found"),
        ((403, "blocked by policy 7".to_owned()), Reason::AccessDenied, "blocked by policy 7"),
    ] {
        let mock = Mock::start(move |_| answer.clone());
        let bucket = mock.bucket();
        for error in [bucket.put("a", vec![1]).unwrap_err(), bucket.list("a", "", 1).unwrap_err()] {
            assert_eq!(error.reason, reason, "{error}");
            assert!(error.message.contains(part) && !error.message.contains("signed"), "{error}");
        }
    }
}

#[test]
fn the_secret_can_name_a_proxy_and_its_exceptions() {
    let (store, proxy) = (Mock::start(|_| OK), Mock::start(|_| OK));
    store.set("HTTPS_PROXY", &format!("http://user:password@127.0.0.1:{}", proxy.port));
    store.bucket().put("a", vec![1]).unwrap();
    let head = lock(&proxy.requests).pop().unwrap();
    assert!(head.starts_with(&format!("put http://127.0.0.1:{}/bucket/path/a", store.port)));
    assert!(head.contains("proxy-authorization") && lock(&store.requests).is_empty());

    store.set("no_proxy", "example.com,127.0.0.1");
    store.bucket().put("a", vec![1]).unwrap();
    assert_eq!((lock(&store.requests).len(), lock(&proxy.requests).len()), (1, 0));
}
