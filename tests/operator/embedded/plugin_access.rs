//! The programs reach the API server through a proxy or by `--kubeconfig`, and the plugin completes
//! command lines.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::thread::spawn;

use serde_json::{Value, json};

use crate::{HOLDFAST, all, clusters, kubernetes, set_spec};

const PLUGIN: &str = env!("CARGO_BIN_EXE_kubectl-holdfast");

/// An HTTP proxy that tunnels every request to `backend`. Returns its address, and the requests.
fn proxy(backend: String) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, (seen, requests)) = (listener.local_addr().unwrap().to_string(), channel());
    spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map(Result::unwrap);
            seen.send(lines.take_while(|line| !line.is_empty()).collect()).unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            let server = TcpStream::connect(&backend).unwrap();
            let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, server), back] {
                spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });
    (address, requests)
}

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_server_is_reached_through_https_proxy_unless_it_is_exempt() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    set_spec(&kubernetes.api, "cache", json!({"shards": 1}));
    assert_eq!(all(&kubernetes.api, &clusters())[0]["status"]["observedGeneration"], -1);
    let text = std::fs::read_to_string(&kubernetes.kubeconfig).unwrap();
    let mut config: Value = serde_saphyr::from_str(&text).unwrap();
    let cluster = &mut config["clusters"][0]["cluster"];
    let (proxy, requests) = proxy(cluster["server"].as_str().unwrap().replace("https://", ""));
    // Only the proxy knows this name.
    cluster["server"] = json!("https://api.invalid:6443");
    cluster["tls-server-name"] = json!("localhost");
    let remote = home.path().join("remote");
    std::fs::write(&remote, config.to_string()).unwrap();
    let behind_proxy = |program: &str| {
        let mut command = Command::new(program);
        command.env_clear().env("HTTPS_PROXY", format!("http://me:p%40ss@{proxy}"));
        command.env("NO_PROXY", "127.0.0.0/8,other.invalid,");
        command
    };
    let status = |file: &Path| {
        stdout(behind_proxy(PLUGIN).args(["status", "cache", "--cached", "--kubeconfig"]).arg(file))
    };

    assert!(status(&kubernetes.kubeconfig).contains("cache has no status yet"));
    assert!(requests.try_recv().is_err(), "an exempt server is reached directly");
    assert!(status(&remote).contains("cache has no status yet"));
    let request = requests.try_iter().last().unwrap();
    assert!(request.starts_with("CONNECT api.invalid:6443 "), "{request}");
    assert!(request.contains("Basic bWU6cEBzcw=="), "{request}");

    let check = behind_proxy(HOLDFAST).env("KUBECONFIG", &remote).arg("check").output().unwrap();
    assert!(requests.try_recv().is_ok(), "the operator uses the proxy too: {check:?}");
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_flags_and_names_are_completed() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    set_spec(&kubernetes.api, "cache", json!({"shards": 1}));
    let script = home.path().join("kubectl_complete-holdfast");
    std::fs::write(&script, stdout(Command::new(PLUGIN).args(["completion", "kubectl"]))).unwrap();
    for (line, expected) in [
        ("re", "restart rebalance report resume reimport :4"),
        ("-n default status ", "cache :4"),
        ("status --namespace=other ", ":4"),
        ("status cache ", ":4"),
        ("status --ca", "--cached :4"),
        ("status -o ", "table json :4"),
        ("status --output=j", "json :4"),
        ("status -n def", "default :4"),
        ("--context ", "holdfast-local :4"),
        ("plan cache -f ", ":0"),
    ] {
        let mut shell = Command::new("/bin/sh");
        shell.env("PATH", Path::new(PLUGIN).parent().unwrap());
        shell.env("KUBECONFIG", &kubernetes.kubeconfig).arg(&script).args(line.split(' '));
        assert_eq!(stdout(&mut shell).trim().replace('\n', " "), expected, "{line:?}");
    }
    assert!(stdout(Command::new(PLUGIN).args(["completion", "bash"])).contains("--kubeconfig"));
    kubernetes.stop(&folder).await;
}
