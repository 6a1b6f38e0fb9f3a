//! TLS from clients to a gateway, and from there to the nodes.

use std::net::TcpStream;
use std::sync::Arc;

use holdfast_testkit::{TIMEOUT, text};
use holdfast_wire::resp::Client;
use holdfast_wire::resp::request::encode;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConnection, RootCertStore, StreamOwned};

use super::{Gateway, SPLIT};
use crate::nodes::{Cluster, free_port};

#[test]
fn a_clients_certificate_names_its_user_on_every_shard() {
    let folder = tempfile::tempdir().unwrap();
    crate::tls::certificates(folder.path());
    let [ca, cert, key] =
        ["ca", "cert", "key"].map(|f| folder.path().join(f).display().to_string());
    let tls = ["--tls-cluster", "yes", "--tls-ca-cert-file", &ca, "--tls-cert-file", &cert];
    let tls = [&tls[..], &["--tls-key-file", &key, "--tls-auth-clients-user", "CN"]].concat();
    let (cluster, port) = (Cluster::create(3, 0, &tls), free_port());
    let gateway =
        Gateway::start(&cluster, &[&tls[..], &SPLIT, &["--tls-port", &port.to_string()]].concat());
    let rules = ["ACL", "SETUSER", crate::tls::COMMON_NAME, "on", "~a", "~b", "+@all"];
    assert_eq!(gateway.open().call(&rules).unwrap(), "OK");

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&ca).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_file(&cert).unwrap()];
    let config = holdfast_pki::client(roots).unwrap();
    let config = config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&key).unwrap());
    let session = ClientConnection::new(Arc::new(config.unwrap()), "localhost".try_into().unwrap());
    let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut client = Client::new(StreamOwned::new(session.unwrap(), socket), 16 * 1024);
    let mut call = |args: &[&str]| {
        client.send(&encode(args)).unwrap();
        text(&client.receive().unwrap())
    };
    let large = "v".repeat(3 << 20);
    assert_eq!(call(&["ACL", "WHOAMI"]), crate::tls::COMMON_NAME);
    assert_eq!(call(&["MSET", "a", &large, "b", "2"]), "OK");
    assert_eq!(call(&["GET", "a"]), large);
    assert!(call(&["GET", "c"]).starts_with("-NOPERM"));
}
