//! Which renewed certificates a node applies, and what it reports about the others.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};

use crate::config::{Config, table};
use crate::net::tls::Tls;

type Ca = CertifiedIssuer<'static, KeyPair>;
type Edit = fn(&mut CertificateParams);

const GOOD: Edit = |_| ();
const SERVER_ONLY: Edit = |params| params.extended_key_usages = vec![ServerAuth];
const CLIENT_ONLY: Edit = |params| params.extended_key_usages = vec![ClientAuth];
const NAMELESS: Edit = |params| params.subject_alt_names.clear();
const CA: Edit = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
const EXPIRED: Edit = |params| params.not_after = date_time_ymd(2020, 1, 1);
const EARLY: Edit = |params| params.not_before = date_time_ymd(3000, 1, 1);

const CLUSTER: &[(&str, &str)] =
    &[("cluster-enabled", "yes"), ("tls-cluster", "yes"), ("cluster-announce-hostname", "a.b")];

fn ca(name: &str) -> Ca {
    let mut params = CertificateParams::default();
    CA(&mut params);
    params.distinguished_name.push(DnType::CommonName, name);
    Ca::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

struct Node {
    folder: tempfile::TempDir,
    config: Config,
    tls: Tls,
    issued: usize,
}

impl Node {
    fn start(directives: &[(&str, &str)], trusted: &Ca, issuer: &Ca, edit: Edit) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node { folder, config: Config::default(), tls: Tls::default(), issued: 0 };
        node.set("tls-port", "6380");
        for file in ["tls-cert-file", "tls-key-file", "tls-ca-cert-file"] {
            node.set(file, node.folder.path().join(file).to_str().unwrap());
        }
        directives.iter().for_each(|(name, value)| node.set(name, value));
        node.write("tls-ca-cert-file", trusted.pem());
        node.issue(issuer, edit);
        node.tls.apply(&node.config).unwrap();
        node
    }

    fn set(&mut self, name: &str, value: &str) {
        self.config.set(table::find(name).unwrap(), &[value]).unwrap();
    }

    fn write(&self, file: &str, text: String) {
        std::fs::write(self.folder.path().join(file), text).unwrap();
    }

    fn issue(&mut self, issuer: &Ca, edit: Edit) {
        let mut params = CertificateParams::new(vec!["a.b".to_owned()]).unwrap();
        edit(&mut params);
        let key = KeyPair::generate().unwrap();
        self.write("tls-cert-file", params.signed_by(&key, issuer).unwrap().pem());
        // The size tells the files apart where their times do not.
        self.issued += 1;
        self.write("tls-key-file", key.serialize_pem() + &"\n".repeat(self.issued));
    }

    /// True when the new certificate is presented from now on.
    fn renew(&mut self, issuer: &Ca, edit: Edit) -> bool {
        let before = self.tls.contexts().unwrap().shown.clone();
        self.issue(issuer, edit);
        self.tls.refresh(&self.config);
        self.tls.contexts().unwrap().shown != before
    }

    #[track_caller]
    fn assert_fault(&self, expected: &str) {
        let fault = self.tls.fault();
        assert!(fault.contains(expected) && fault.contains("tls-cert-file"), "{fault:?}");
    }
}

#[test]
fn a_renewal_that_peers_would_reject_is_reported_and_not_used() {
    let (root, foreign) = (ca("root"), ca("foreign"));
    let mut node = Node::start(CLUSTER, &root, &root, GOOD);
    for (issuer, edit, expected) in [
        (&root, SERVER_ONLY, "lacks clientAuth"),
        (&root, CLIENT_ONLY, "lacks serverAuth"),
        (&root, NAMELESS, "not valid for a.b"),
        (&root, CA, "CA:TRUE"),
        (&root, EXPIRED, "expired"),
        (&root, EARLY, "not valid before"),
        (&foreign, GOOD, "CN=foreign"),
    ] {
        assert!(!node.renew(issuer, edit), "{expected}");
        node.assert_fault(expected);
        let by_config_set = node.tls.apply(&node.config).unwrap_err().to_string();
        assert!(by_config_set.contains(expected), "{by_config_set}");
    }
    assert!(node.renew(&root, GOOD));
    assert_eq!(node.tls.fault(), "");
}

#[test]
fn a_node_starts_with_a_defect_reports_it_and_takes_whatever_is_no_worse() {
    let root = ca("root");
    let mut node = Node::start(CLUSTER, &root, &root, EXPIRED);
    node.tls.refresh(&node.config);
    node.assert_fault("expired");
    assert!(node.renew(&root, SERVER_ONLY) && node.renew(&root, SERVER_ONLY));
    node.assert_fault("clientAuth");
    assert!(!node.renew(&root, EXPIRED));
    assert!(node.renew(&root, GOOD));
    assert_eq!(node.tls.fault(), "");
}

#[test]
fn only_the_configured_uses_are_checked() {
    let (root, of_clients) = (ca("root"), ca("clients"));
    let unnamed = [CLUSTER, &[("tls-peer-name-check", "no")]].concat();
    let anonymous = [("tls-replication", "yes"), ("tls-auth-clients", "no")];
    for (directives, trusted, edit) in [
        (&[][..], &of_clients, SERVER_ONLY),
        (&[][..], &root, CA),
        (&anonymous[..], &root, SERVER_ONLY),
        (&unnamed[..], &root, NAMELESS),
    ] {
        let mut node = Node::start(directives, trusted, &root, edit);
        assert!(node.renew(&root, edit), "{directives:?}");
        assert_eq!(node.tls.fault(), "", "{directives:?}");
        assert!(!node.renew(&root, EXPIRED), "{directives:?}");
    }
}

#[test]
fn a_separate_client_certificate_is_checked_as_a_client_only() {
    let root = ca("root");
    let mut node = Node::start(CLUSTER, &root, &root, CLIENT_ONLY);
    for (from, to) in
        [("tls-cert-file", "tls-client-cert-file"), ("tls-key-file", "tls-client-key-file")]
    {
        let path = node.folder.path().join(to);
        std::fs::copy(node.folder.path().join(from), &path).unwrap();
        node.set(to, path.to_str().unwrap());
    }
    node.issue(&root, SERVER_ONLY);
    node.tls.apply(&node.config).unwrap();
    assert_eq!(node.tls.fault(), "");
    node.set("cluster-announce-hostname", "c.d");
    node.tls.refresh(&node.config);
    node.assert_fault("not valid for c.d");
}
