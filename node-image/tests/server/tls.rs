//! TLS on the client port.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_testkit::{TIMEOUT, programs};
use holdfast_wire::resp::request::encode;
use holdfast_wire::resp::value::{Parser, Value};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::{Node, eventually, info, run_to_end};

/// An authority whose certificates lie in a folder.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: PathBuf,
}

impl Authority {
    fn new(folder: &Path) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test authority");
        let key = KeyPair::generate().unwrap();
        let issuer = CertifiedIssuer::self_signed(params, key).unwrap();
        std::fs::write(folder.join("ca.crt"), issuer.pem()).unwrap();
        Self { issuer, folder: folder.to_owned() }
    }

    /// Writes `<name>.crt` and `<name>.key`, signed; gives the certificate.
    fn sign(&self, name: &str) -> Vec<u8> {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(self.folder.join(format!("{name}.crt")), certificate.pem()).unwrap();
        std::fs::write(self.folder.join(format!("{name}.key")), key.serialize_pem()).unwrap();
        certificate.der().to_vec()
    }

    fn path(&self, file: &str) -> String {
        self.folder.join(file).to_str().unwrap().to_owned()
    }
}

/// A node with a TLS port beside its ordinary one.
struct Secured {
    node: Node,
    authority: Authority,
    port: u16,
    shown: Vec<u8>,
}

impl Secured {
    fn start(more: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap().keep();
        let authority = Authority::new(&folder);
        let shown = authority.sign("node");
        authority.sign("client");
        let port = holdfast_testkit::free_port();
        let number = port.to_string();
        let (cert, key) = (authority.path("node.crt"), authority.path("node.key"));
        let ca = authority.path("ca.crt");
        let mut args = vec!["--tls-port", &number, "--tls-cert-file", &cert];
        args.extend(["--tls-key-file", &key, "--tls-ca-cert-file", &ca]);
        args.extend(more);
        Self { node: Node::start(&args), authority, port, shown }
    }

    /// A client, with or without a certificate.
    fn connect(&self, certificate: Option<&str>) -> Tls {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.authority.path("ca.crt")).unwrap()).unwrap();
        let provider = Arc::new(holdfast_pki::provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match certificate {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let chain = self.authority.path(&format!("{name}.crt"));
                let key = self.authority.path(&format!("{name}.key"));
                let chain = vec![CertificateDer::from_pem_file(chain).unwrap()];
                let key = PrivateKeyDer::from_pem_file(key).unwrap();
                builder.with_client_auth_cert(chain, key).unwrap()
            }
        };
        let name = ServerName::try_from("localhost").unwrap();
        let session = ClientConnection::new(Arc::new(config), name).unwrap();
        let socket = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Tls { stream: StreamOwned::new(session, socket), inbox: Vec::new() }
    }
}

struct Tls {
    stream: StreamOwned<ClientConnection, TcpStream>,
    inbox: Vec<u8>,
}

impl Tls {
    fn try_call(&mut self, args: &[&[u8]]) -> std::io::Result<Value> {
        self.stream.write_all(&encode(args))?;
        self.answer()
    }

    fn answer(&mut self) -> std::io::Result<Value> {
        let mut parser = Parser::default();
        loop {
            if let Some((value, used)) = parser.next(&self.inbox).unwrap() {
                self.inbox.drain(..used);
                return Ok(value);
            }
            let mut chunk = [0; 10_000];
            match self.stream.read(&mut chunk)? {
                0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
                count => self.inbox.extend_from_slice(chunk.get(..count).unwrap()),
            }
        }
    }

    fn call(&mut self, args: &[&[u8]]) -> Value {
        self.try_call(args).unwrap()
    }

    fn shown(&self) -> Vec<u8> {
        let chain = self.stream.conn.peer_certificates().unwrap();
        chain.first().unwrap().to_vec()
    }
}

fn ok() -> Value {
    Value::Simple(b"OK".to_vec())
}

#[test]
fn a_client_with_a_certificate_is_served_and_one_without_is_not() {
    let secured = Secured::start(&[]);
    assert_eq!(secured.connect(Some("client")).call(&[b"SET", b"k", b"v"]), ok());
    assert!(secured.connect(None).try_call(&[b"PING"]).is_err());
    let mut plain = secured.node.client();
    assert_eq!(plain.call(&["GET", "k"]), Value::Bulk(b"v".to_vec()));
}

#[test]
fn where_certificates_of_clients_are_optional_one_without_is_served() {
    let secured = Secured::start(&["--tls-auth-clients", "optional"]);
    assert_eq!(secured.connect(None).call(&[b"SET", b"k", b"v"]), ok());
    assert_eq!(secured.connect(Some("client")).call(&[b"GET", b"k"]), Value::Bulk(b"v".to_vec()));
}

#[test]
fn a_certificate_lets_in_the_user_whom_it_names_and_nobody_else() {
    let secured = Secured::start(&["--tls-auth-clients-user", "CN"]);
    secured.authority.sign("nobody");
    secured.authority.sign("retired");
    let mut plain = secured.node.client();
    plain.ask("ACL SETUSER client on +@all ~* &*");
    plain.ask("ACL SETUSER retired off +@all ~* &*");
    plain.ask("ACL SETUSER default resetpass");
    let whoami = |name| secured.connect(Some(name)).call(&[b"ACL", b"WHOAMI"]);
    assert_eq!(whoami("client"), Value::Bulk(b"client".to_vec()));
    for name in ["nobody", "retired"] {
        let Value::Error(text) = whoami(name) else { panic!("{name} was let in") };
        assert!(text.starts_with(b"NOAUTH"), "{name}");
    }
    let mut client = secured.connect(Some("client"));
    let Value::Bulk(stats) = client.call(&[b"INFO", b"stats"]) else { panic!("no INFO") };
    let stats = String::from_utf8(stats).unwrap();
    assert!(stats.contains("acl_access_denied_tls_cert:2\r\n"), "{stats}");
}

#[test]
fn values_of_many_records_cross_whole_also_to_a_client_that_reads_late() {
    let secured = Secured::start(&["--tls-auth-clients", "no"]);
    let mut client = secured.connect(None);
    let big: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
    assert_eq!(client.call(&[b"SET", b"big", &big]), ok());
    for _ in 0..10 {
        client.stream.write_all(&encode(&[b"GET".as_slice(), b"big"])).unwrap();
    }
    // Thirty million bytes do not fit into the kernel's buffers: the node must stop and go on.
    let mut plain = secured.node.client();
    eventually("replies wait", || {
        plain.ask("CLIENT LIST").lines().any(|it| it.contains("cmd=get") && !it.contains("omem=0"))
    });
    assert_eq!(secured.node.client().call(&["PING"]), Value::Simple(b"PONG".to_vec()));
    for _ in 0..10 {
        assert_eq!(client.answer().unwrap(), Value::Bulk(big.clone()));
    }
}

#[test]
fn a_renewed_certificate_is_shown_to_new_connections_and_old_ones_go_on() {
    let secured = Secured::start(&[]);
    let mut old = secured.connect(Some("client"));
    assert_eq!(old.call(&[b"SET", b"k", b"v"]), ok());
    assert_eq!(old.shown(), secured.shown);
    let renewed = secured.authority.sign("node");
    let until = Instant::now() + TIMEOUT;
    loop {
        let mut new = secured.connect(Some("client"));
        // Not one request fails on the way.
        assert_eq!(new.call(&[b"GET", b"k"]), Value::Bulk(b"v".to_vec()));
        if new.shown() == renewed {
            break;
        }
        assert!(Instant::now() < until, "the new certificate is not shown");
    }
    assert_eq!(old.call(&[b"GET", b"k"]), Value::Bulk(b"v".to_vec()));
    // Certificate and key are two files: the look may have fallen between them.
    let revision: u64 = info(&mut secured.node.client(), "tls_revision").parse().unwrap();
    assert!(revision >= 2, "{revision}");
}

#[test]
fn files_that_do_not_fit_together_leave_the_last_good_ones_in_force() {
    let secured = Secured::start(&[]);
    let mut plain = secured.node.client();
    assert_eq!(plain.ask("PING"), "PONG");
    std::fs::write(secured.authority.path("node.key"), "no key at all").unwrap();
    let refused = plain.ask("CONFIG SET tls-key-file /nowhere/key");
    assert!(refused.starts_with("-ERR CONFIG SET failed"), "{refused}");
    assert!(refused.contains("tls-key-file /nowhere/key"), "{refused}");
    secured.node.wait_for_log("node.key");
    let mut client = secured.connect(Some("client"));
    assert_eq!(client.call(&[b"PING"]), Value::Simple(b"PONG".to_vec()));
    assert_eq!(client.shown(), secured.shown);
}

/// Redis 7.0 allows it; here it took a restart.
#[test]
fn tls_begins_and_ends_in_a_node_that_runs() {
    let secured = Secured::start(&["--tls-port", "0"]);
    let mut plain = secured.node.client();
    assert!(TcpStream::connect(("127.0.0.1", secured.port)).is_err());
    assert_eq!(plain.ask(&format!("CONFIG SET tls-port {}", secured.port)), "OK");
    let mut client = secured.connect(Some("client"));
    assert_eq!(client.call(&[b"SET", b"k", b"v"]), ok());
    // Certificates are followed from now on.
    let renewed = secured.authority.sign("node");
    eventually("the new certificate is shown", || {
        let mut new = secured.connect(Some("client"));
        new.call(&[b"GET", b"k"]) == Value::Bulk(b"v".to_vec()) && new.shown() == renewed
    });
    let replica = Node::start(&["--tls-ca-cert-file", &secured.authority.path("ca.crt")]);
    let mut at_replica = replica.client();
    let (cert, key) = (secured.authority.path("client.crt"), secured.authority.path("client.key"));
    let files = format!("tls-cert-file {cert} tls-key-file {key}");
    let refused = at_replica.ask("CONFIG SET tls-replication yes");
    assert!(refused.contains("'tls-replication'"), "{refused}");
    assert_eq!(at_replica.ask(&format!("CONFIG SET {files} tls-replication yes")), "OK");
    assert_eq!(at_replica.ask(&format!("REPLICAOF localhost {}", secured.port)), "OK");
    eventually("it follows", || at_replica.ask("GET k") == "v");
    assert_eq!(plain.ask("CONFIG SET tls-port 0"), "OK");
    assert!(TcpStream::connect(("127.0.0.1", secured.port)).is_err());
    assert_eq!(client.call(&[b"GET", b"k"]), Value::Bulk(b"v".to_vec()));
}

#[test]
fn a_session_that_does_not_begin_is_waited_for_ten_seconds() {
    // Without a password every connection counted as logged in from the start, so this one stayed.
    let secured = Secured::start(&[]);
    let mut silent = TcpStream::connect(("127.0.0.1", secured.port)).unwrap();
    silent.set_read_timeout(Some(Duration::from_secs(40))).unwrap();
    let began = Instant::now();
    // It may say goodbye in TLS' own words before it ends.
    let mut goodbye = Vec::new();
    silent.read_to_end(&mut goodbye).unwrap();
    assert!(goodbye.len() <= 7, "{goodbye:?}");
    assert!(began.elapsed() > Duration::from_secs(9));
}

#[test]
fn garbage_instead_of_a_handshake_leaves_the_node_serving() {
    let secured = Secured::start(&[]);
    for round in 0..50_u32 {
        let mut socket = TcpStream::connect(("127.0.0.1", secured.port)).unwrap();
        let garbage: Vec<u8> = (0..2000).map(|n| ((n * 7919 + round * 31) % 256) as u8).collect();
        // The node may have cut the connection already.
        let _ = socket.write_all(&garbage);
    }
    assert_eq!(secured.connect(Some("client")).call(&[b"PING"]), Value::Simple(b"PONG".to_vec()));
}

#[test]
fn a_choice_that_cannot_be_kept_and_a_missing_file_stop_the_start_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_str().unwrap();
    let said = |args: &[&str]| {
        let done = run_to_end(args);
        assert!(!done.status.success());
        let all = [done.stdout, done.stderr].concat();
        String::from_utf8_lossy(&all).into_owned()
    };
    let ciphers = said(&["--dir", dir, "--tls-ciphers", "RC4"]);
    assert!(ciphers.contains("tls-ciphers"), "{ciphers}");
    let free = holdfast_testkit::free_port();
    let port = free.to_string();
    let bare = ["--dir", dir, "--port", "0", "--bind", "127.0.0.1", "--tls-port", &port];
    let missing = said(&bare);
    assert!(missing.contains("tls-cert-file") || missing.contains("tls-ca-cert-file"), "{missing}");
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_speaks_tls_with_it() {
    let secured = Secured::start(&[]);
    let port = secured.port.to_string();
    let path = |file| secured.authority.path(file);
    let done = std::process::Command::new(programs::redis("redis-cli"))
        .args(["-h", "localhost", "-p", &port, "--tls", "--cacert", &path("ca.crt")])
        .args(["--cert", &path("client.crt"), "--key", &path("client.key"), "PING"])
        .output();
    assert_eq!(String::from_utf8_lossy(&done.unwrap().stdout).trim(), "PONG");
}
