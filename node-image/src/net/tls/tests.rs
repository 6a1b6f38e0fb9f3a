//! Tests of which peers a node trusts, with in-memory handshakes.

use std::net::{TcpListener, TcpStream};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::ServerName;
use rustls::{CipherSuite, ClientConnection, Connection, HandshakeKind, ServerConnection};

use super::*;
use crate::engine::clients::ClientKind;
use crate::engine::core::tests::{connect, core, say, set};
use crate::net::transport::Socket;
use crate::server::busy_script;

/// A directory with a CA and a certificate for `name`.
struct TlsFiles {
    folder: tempfile::TempDir,
}

impl TlsFiles {
    fn new(name: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.signed_by(&key, &issuer).unwrap();
        std::fs::write(folder.path().join("ca"), issuer.pem()).unwrap();
        std::fs::write(folder.path().join("cert"), certificate.pem()).unwrap();
        std::fs::write(folder.path().join("key"), key.serialize_pem()).unwrap();
        TlsFiles { folder }
    }

    fn contexts(&self, more: &[(&str, &str)]) -> Result<Contexts, TlsError> {
        let mut config = Config::default();
        let path = |file: &str| self.folder.path().join(file).to_str().unwrap().to_owned();
        let (cert, key, ca) = (path("cert"), path("key"), path("ca"));
        let files = [("tls-cert-file", &*cert), ("tls-key-file", &key), ("tls-ca-cert-file", &ca)];
        for (name, value) in files.into_iter().chain([("tls-cluster", "yes")]).chain(more.to_vec())
        {
            config.set(crate::config::table::find(name).unwrap(), &[value]).unwrap();
        }
        Contexts::load(Settings::of(&config))
    }
}

/// Runs a handshake until it succeeds or fails. Returns the cipher suite.
fn shake_hands(
    client: &Contexts,
    server: &Contexts,
    name: &str,
) -> Result<Option<CipherSuite>, rustls::Error> {
    let [client, _] = meet(client, server, name)?;
    Ok(client.negotiated_cipher_suite().map(|suite| suite.suite()))
}

/// Runs a handshake and returns both ends.
fn meet(
    client: &Contexts,
    server: &Contexts,
    name: &str,
) -> Result<[Connection; 2], rustls::Error> {
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut ends: [Connection; 2] = [
        ClientConnection::new(Arc::clone(&client.client), name)?.into(),
        ServerConnection::new(Arc::clone(&server.bus))?.into(),
    ];
    for turn in 0..20 {
        let [a, b] = &mut ends;
        let (from, to) = if turn % 2 == 0 { (a, b) } else { (b, a) };
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets()?;
        }
    }
    assert!(ends.iter().all(|end| !end.is_handshaking()));
    Ok(ends)
}

#[test]
fn a_node_under_another_name_than_it_announced_is_refused() {
    let files = TlsFiles::new("*.cache-nodes.default.svc");
    let ours = files.contexts(&[]).unwrap();
    shake_hands(&ours, &ours, "cache-0-0.cache-nodes.default.svc").unwrap();
    assert!(shake_hands(&ours, &ours, "cache-0-0.other.default.svc").is_err());
}

#[test]
fn an_address_has_no_name_to_compare() {
    let ours = TlsFiles::new("cache-0-0.cache-nodes").contexts(&[]).unwrap();
    shake_hands(&ours, &ours, "10.1.2.3").unwrap();
}

#[test]
fn without_the_check_of_names_the_authority_alone_decides() {
    let files = TlsFiles::new("a.b");
    let ours = files.contexts(&[("tls-peer-name-check", "no")]).unwrap();
    shake_hands(&ours, &ours, "c.d").unwrap();
    let foreign = TlsFiles::new("c.d").contexts(&[]).unwrap();
    assert!(shake_hands(&ours, &foreign, "c.d").is_err());
}

#[test]
fn the_bus_wants_a_certificate_although_clients_need_none() {
    let files = TlsFiles::new("a.b");
    let ours = files.contexts(&[("tls-auth-clients", "no")]).unwrap();
    let foreign = TlsFiles::new("a.b");
    std::fs::copy(files.folder.path().join("ca"), foreign.folder.path().join("ca")).unwrap();
    let foreign = foreign.contexts(&[]).unwrap();
    // The peer trusts our CA, but presents a certificate from another one.
    assert!(shake_hands(&foreign, &ours, "a.b").is_err());
}

#[test]
fn protocols_that_are_not_spoken_are_not_agreed_on() {
    let files = TlsFiles::new("a.b");
    let new = files.contexts(&[("tls-protocols", "TLSv1.3")]).unwrap();
    let old = files.contexts(&[("tls-protocols", "TLSv1.2")]).unwrap();
    shake_hands(&old, &old, "a.b").unwrap();
    assert!(shake_hands(&new, &old, "a.b").is_err());
}

#[test]
fn whose_order_of_suites_counts_is_as_the_directive_says() {
    let files = TlsFiles::new("a.b");
    let mut provider = holdfast_pki::provider();
    let first_of_node = provider.cipher_suites.first().unwrap().suite();
    // Those of one protocol only, or its version would decide.
    provider.cipher_suites.retain(|suite| suite.tls13().is_some());
    provider.cipher_suites.reverse();
    let first_of_client = provider.cipher_suites.first().unwrap().suite();
    assert_ne!(first_of_node, first_of_client);
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_file(files.folder.path().join("ca")).unwrap();
    roots.add(authority).unwrap();
    let client = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    for (directive, suite) in [("no", first_of_client), ("yes", first_of_node)] {
        let more = [("tls-auth-clients", "no"), ("tls-prefer-server-ciphers", directive)];
        let mut ours = files.contexts(&more).unwrap();
        ours.bus = Arc::clone(&ours.server);
        ours.client = Arc::new(client.clone());
        assert_eq!(shake_hands(&ours, &ours, "a.b").unwrap(), Some(suite), "{directive}");
    }
}

#[test]
fn nodes_agree_on_the_cheapest_key_exchange_at_once() {
    let files = TlsFiles::new("a.b");
    let ours = files.contexts(&[]).unwrap();
    let [client, _] = meet(&ours, &ours, "a.b").unwrap();
    assert_eq!(client.negotiated_key_exchange_group().unwrap().name(), rustls::NamedGroup::X25519);
    assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
}

/// `tls-session-caching` must take effect, not just be accepted.
#[test]
fn sessions_are_resumed_unless_the_directive_forbids_it() {
    let files = TlsFiles::new("a.b");
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        for (caching, wanted) in [("yes", HandshakeKind::Resumed), ("no", HandshakeKind::Full)] {
            let more = [("tls-protocols", protocol), ("tls-session-caching", caching)];
            let ours = files.contexts(&more).unwrap();
            shake_hands(&ours, &ours, "a.b").unwrap();
            let [_, server] = meet(&ours, &ours, "a.b").unwrap();
            assert_eq!(server.handshake_kind(), Some(wanted), "{protocol}, {caching}");
        }
    }
}

/// Renewing a CA in its file does not change the directory. If only the directory were checked, the
/// node would keep trusting the old CA.
#[test]
fn a_file_in_the_folder_of_authorities_that_is_written_again_is_noticed() {
    let files = TlsFiles::new("a.b");
    let folder = files.folder.path().join("authorities");
    std::fs::create_dir(&folder).unwrap();
    let authority = std::fs::read_to_string(files.folder.path().join("ca")).unwrap();
    std::fs::write(folder.join("ca"), &authority).unwrap();
    let more = [("tls-ca-cert-file", ""), ("tls-ca-cert-dir", folder.to_str().unwrap())];
    let ours = files.contexts(&more).unwrap();
    assert_eq!(ours.settings.stamps(), ours.stamps);
    std::fs::write(folder.join("ca"), authority.repeat(2)).unwrap();
    assert_ne!(ours.settings.stamps(), ours.stamps);
}

/// A client that connects during a busy script must get its certificate's user. As the default
/// user, it could kill the script.
#[test]
fn a_certificate_shows_who_comes_also_beside_a_script() {
    let mut core = core();
    set(&mut core, "tls-auth-clients-user", "cn");
    let (admin, _other) = connect(&mut core);
    say(&mut core, admin, &["ACL", "SETUSER", "somebody", "on"]);
    let contexts = TlsFiles::new("somebody").contexts(&[]).unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut other = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (socket, _) = listener.accept().unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = mio::net::TcpStream::from_std(socket);
    let socket = Socket::accepted(socket, Arc::clone(&contexts.server)).unwrap();
    let id = core.clients.add(ClientKind::Normal, Some(socket), core.now_ms);

    let name = ServerName::try_from("somebody").unwrap();
    let mut session = ClientConnection::new(Arc::clone(&contexts.client), name).unwrap();
    loop {
        while session.wants_write() {
            session.write_tls(&mut other).unwrap();
        }
        busy_script::serve_others(&mut core, admin);
        if !session.is_handshaking() {
            break;
        }
        session.read_tls(&mut other).unwrap();
        session.process_new_packets().unwrap();
    }
    assert_eq!(core.clients.get(id).unwrap().user.name, b"somebody");
}

#[test]
fn a_missing_authority_is_reported_by_the_directives_name() {
    let files = TlsFiles::new("a.b");
    let error = files.contexts(&[("tls-ca-cert-file", "")]).unwrap_err();
    assert!(error.to_string().contains("tls-ca-cert-file"), "{error}");
}

#[test]
fn a_socket_reports_that_it_is_drained_only_after_its_last_byte() {
    use std::io::{IoSlice, Read, Write};
    let contexts = TlsFiles::new("node").contexts(&[]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let [near, far] = [near, listener.accept().unwrap().0].map(|socket| {
        socket.set_nonblocking(true).and_then(|()| socket.set_nodelay(true)).unwrap();
        mio::net::TcpStream::from_std(socket)
    });
    let name = ServerName::try_from("node").unwrap();
    let mut writer = Socket::opened(near, Arc::clone(&contexts.client), name).unwrap();
    let mut reader = Socket::accepted(far, Arc::clone(&contexts.bus)).unwrap();
    while writer.is_opening() || reader.is_opening() {
        writer.push().unwrap();
        assert!(reader.read(&mut [0]).is_err() && writer.read(&mut [0]).is_err());
    }
    let sent: Vec<u8> = (0..20_000_u32).map(|at| (at % 251) as u8).collect();
    for room in [7, 4096, 16_384, 16_385, 20_000, 65_536] {
        let slices: Vec<_> = sent.chunks(9000).map(IoSlice::new).collect();
        assert_eq!(writer.write_vectored(&slices).unwrap(), sent.len());
        std::thread::sleep(std::time::Duration::from_millis(50));
        let (mut buffer, mut received) = (vec![0; room], Vec::new());
        while let Ok(count) = reader.read(&mut buffer) {
            received.extend_from_slice(&buffer[..count]);
            if reader.is_drained_by(count, room) {
                break;
            }
            assert!(room <= sent.len(), "one read is enough");
        }
        assert!(received == sent, "{} bytes with room for {room}", received.len());
    }
}
