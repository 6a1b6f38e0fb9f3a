//! SeaweedFS in the rig's network, and a proxy that injects faults between it and the pods.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use holdfast_testkit::{Process, free_port, programs};
use serde_json::json;

use crate::rig::HOST;
use crate::world::{WAIT_MAX, run};
use crate::{World, leaks, secrets};

const SECRET_KEY: &str = "a-secret-key-for-the-test-store";

/// A server with the bucket `backups`. It is killed on drop.
pub struct S3 {
    /// Its S3 port on [`HOST`].
    pub port: u16,
    _process: Process,
    _directory: tempfile::TempDir,
}

/// What the proxy does with a request.
#[derive(Debug, Clone, Copy)]
pub enum Fault {
    /// Answers 503.
    Refuse,
    /// Forwards the request, and never answers.
    Stall,
}

impl S3 {
    /// Starts it, and creates the Secret `s3` with its credentials.
    pub fn start(world: &World) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (weed, root) =
            (programs::of_release("seaweedfs-4.18", "weed"), directory.path().display());
        let credentials = json!([{"accessKey": "holdfast", "secretKey": SECRET_KEY}]);
        let user = json!({"name": "test", "credentials": credentials, "actions": ["Read", "Write", "List"]});
        std::fs::write(format!("{root}/s3.json"), json!({"identities": [user]}).to_string())
            .unwrap();
        let mut process = Process::new(&weed, directory.path());
        process.add_args(&[
            "server",
            "-s3",
            "-ip=127.0.0.1",
            "-s3.port.iceberg=0",
            "-volume.max=50",
        ]);
        process.add_args(&[
            format!("-dir={root}"),
            format!("-s3.config={root}/s3.json"),
            format!("-s3.ip.bind={HOST}"),
        ]);
        let [master, _, _, (port, _)] = ["master", "volume", "filer", "s3"].map(|part| {
            let (http, grpc) = (free_port(), free_port());
            process
                .add_args(&[format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
            (http, grpc)
        });
        process.spawn(&[]).unwrap();
        world.wait("SeaweedFS serves S3", WAIT_MAX, || TcpStream::connect((HOST, port)).ok());
        let master = format!("-master=127.0.0.1:{}.{}", master.0, master.1);
        run(weed.to_str().unwrap(), &["shell", &master], Some("s3.bucket.create -name backups\n"));
        Self::give_access(world);
        Self { port, _process: process, _directory: directory }
    }

    /// Creates the Secret `s3`.
    pub fn give_access(world: &World) {
        leaks::mark(SECRET_KEY);
        let entries = [("AWS_ACCESS_KEY_ID", "holdfast"), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)];
        world.apply(&secrets::secret("s3", &entries)).unwrap();
    }

    /// Starts a proxy, and returns its port. `choose` gets the first line of each request.
    pub fn proxy(&self, choose: impl Fn(&str) -> Option<Fault> + Send + Sync + 'static) -> u16 {
        let (listener, server, choose) =
            (TcpListener::bind((HOST, 0)).unwrap(), self.port, Arc::new(choose));
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let choose = Arc::clone(&choose);
                std::thread::spawn(move || forward(client, server, &*choose));
            }
        });
        port
    }
}

/// The bucket behind this port, as YAML for a spec.
pub fn location(port: u16) -> String {
    format!(
        "{{url: 's3://backups/redis', endpoint: 'http://{HOST}:{port}', credentialsSecret: s3}}"
    )
}

fn forward(
    mut client: TcpStream,
    port: u16,
    choose: &dyn Fn(&str) -> Option<Fault>,
) -> io::Result<()> {
    let (mut input, mut line) = (BufReader::new(client.try_clone()?), String::new());
    input.read_line(&mut line)?;
    let fault = choose(line.trim());
    if matches!(fault, Some(Fault::Refuse)) {
        client.write_all(
            b"HTTP/1.1 503 Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
        )?;
        return io::copy(&mut input, &mut io::sink()).map(drop);
    }
    let mut server = TcpStream::connect((HOST, port))?;
    write!(server, "{line}Connection: close\r\n")?;
    if fault.is_none() {
        let mut replies = server.try_clone()?;
        std::thread::spawn(move || io::copy(&mut replies, &mut client));
    }
    io::copy(&mut input, &mut server).map(drop)
}
