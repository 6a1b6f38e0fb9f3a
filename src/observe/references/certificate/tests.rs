//! Tests of the requirements on a TLS Secret, with and without TLS between the nodes.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType, date_time_ymd,
};
use serde_json::json;

use super::*;

type Data = BTreeMap<String, ByteString>;
type Edit = fn(&mut CertificateParams);

const CA: Edit = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);

fn name(pod: &str) -> SanType {
    SanType::DnsName(format!("{pod}.cache-nodes.shop.svc.cluster.local").try_into().unwrap())
}

fn secret(edit: Edit) -> Data {
    let mut params = CertificateParams::default();
    CA(&mut params);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.subject_alt_names = vec![name("*")];
    edit(&mut params);
    let leaf = params.signed_by(&key, &issuer).unwrap().pem();
    let entries = [("tls.crt", leaf), ("tls.key", key.serialize_pem()), ("ca.crt", issuer.pem())];
    entries.map(|(key, pem)| (key.to_owned(), ByteString(pem.into_bytes()))).into()
}

fn with_foreign(entry: &str) -> Data {
    let mut data = secret(|_| ());
    data.extend(secret(|_| ()).remove_entry(entry));
    data
}

/// Empty when the Secret can be used.
fn defect(data: &Data, bus: bool) -> String {
    let spec = json!({"shards": 1, "replicasPerShard": 1, "tls": {"secretName": "s", "bus": bus}});
    let spec: RedisClusterSpec = serde_json::from_value(spec).unwrap();
    let key = ClusterKey { namespace: "shop".into(), name: "cache".into() };
    let observed = Observed { at_ms: 1_800_000_000_000, ..Observed::default() };
    match judge(Some(&Bundle::read(data)), &key, (&spec, spec.tls.as_ref().unwrap()), &observed) {
        CertificateFact::Readable(state) => {
            assert!(!state.serial.is_empty() && state.not_after_ms > observed.at_ms);
            String::new()
        }
        CertificateFact::Unusable { why } => why.strip_prefix("Secret s: ").unwrap().to_owned(),
    }
}

#[test]
fn a_wildcard_or_the_name_of_every_pod_will_do() {
    assert_eq!(defect(&secret(|_| ()), true), "");
    let each = secret(|p| p.subject_alt_names = vec![name("cache-0-0"), name("cache-0-1")]);
    assert_eq!(defect(&each, true), "");
}

#[test]
fn what_only_peers_reject_counts_only_with_tls_between_nodes() {
    for (data, expected) in [
        (secret(|p| p.extended_key_usages = vec![ServerAuth]), "lacks clientAuth"),
        (secret(|p| p.subject_alt_names = vec![name("cache-0-0")]), "not valid for cache-0-1."),
        (secret(CA), "CA:TRUE"),
        (with_foreign("ca.crt"), "does not verify"),
    ] {
        assert!(defect(&data, true).contains(expected), "{}", defect(&data, true));
        assert_eq!(defect(&data, false), "");
    }
}

#[test]
fn what_no_node_or_client_can_use_always_counts() {
    let replaced = |entry: &str, text: Option<&str>| {
        let mut data = secret(|_| ());
        data.remove(entry);
        data.extend(text.map(|text| (entry.to_owned(), ByteString(text.into()))));
        data
    };
    for (data, expected) in [
        (secret(|p| p.extended_key_usages = vec![ClientAuth]), "lacks serverAuth"),
        (secret(|p| p.not_after = date_time_ymd(2020, 1, 1)), "expired"),
        (secret(|p| p.not_before = date_time_ymd(3000, 1, 1)), "not valid before"),
        (with_foreign("tls.key"), "tls.key: the private key does not match"),
        (replaced("ca.crt", None), "ca.crt is missing"),
        (replaced("ca.crt", Some("")), "ca.crt: the CA file cannot be parsed"),
        (replaced("tls.crt", Some("x")), "tls.crt: the certificate cannot be parsed"),
    ] {
        for bus in [true, false] {
            assert!(defect(&data, bus).contains(expected), "{}", defect(&data, bus));
        }
    }
}
