//! Each defect is recognised as what it is.
//!
//! rcgen cannot make the certificates in `fixtures`; `fixtures/make` does it with OpenSSL.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};

use super::*;

type Ca = CertifiedIssuer<'static, KeyPair>;

/// In January 2050.
const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(2_525_000_000));

fn ca_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn ca(name: &str) -> Ca {
    Ca::self_signed(ca_params(name), KeyPair::generate().unwrap()).unwrap()
}

fn leaf(issuer: &Ca, edit: impl FnOnce(&mut CertificateParams)) -> String {
    let mut params = CertificateParams::new(vec!["*.nodes.example".to_owned()]).unwrap();
    edit(&mut params);
    params.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().pem()
}

fn verify(chain: &str, roots: &str) -> Result<(), Defect> {
    let (chain, roots) = (Chain::from_pem(chain.as_bytes())?, roots_from_pem(roots.as_bytes())?);
    chain.verify_as_server(&roots, NOW)?;
    chain.verify_as_client(&Arc::new(roots), NOW)?;
    chain.verify_name("a.nodes.example")
}

#[test]
fn defects_of_the_leaf_are_named() {
    let root = ca("root");
    let with = |edit: fn(&mut CertificateParams)| verify(&leaf(&root, edit), &root.pem());
    assert_eq!(with(|_| ()), Ok(()));
    assert_eq!(with(|p| p.extended_key_usages = vec![ServerAuth, ClientAuth]), Ok(()));
    let missing = |usage| Err(Defect::MissingUsage(usage));
    assert_eq!(with(|p| p.extended_key_usages = vec![ServerAuth]), missing("clientAuth"));
    assert_eq!(with(|p| p.extended_key_usages = vec![ClientAuth]), missing("serverAuth"));
    let wrong_name = Err(Defect::WrongName("a.nodes.example".into()));
    assert_eq!(with(|p| p.subject_alt_names.clear()), wrong_name);
    assert_eq!(
        with(|p| p.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)),
        Err(Defect::CaAsLeaf)
    );
    let expired = with(|p| p.not_after = date_time_ymd(2020, 1, 1)).unwrap_err().to_string();
    assert!(expired.contains("expired on Jan  1 00:00:00 2020"), "{expired}");
    let early = with(|p| p.not_before = date_time_ymd(2060, 1, 1));
    assert!(matches!(early, Err(Defect::NotYetValid(_))), "{early:?}");
}

#[test]
fn the_chain_must_lead_to_a_trusted_ca() {
    let root = ca("root");
    let signed = |params| Ca::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
    let middle = signed(ca_params("middle"));
    let alone = leaf(&middle, |_| ());
    let whole = alone.clone() + &middle.pem();
    assert_eq!(verify(&whole, &root.pem()), Ok(()));
    assert_eq!(verify(&alone, &root.pem()), Err(Defect::UnknownIssuer("CN=middle".into())));
    assert_eq!(verify(&whole, &ca("other").pem()), Err(Defect::UnknownIssuer("CN=root".into())));
    assert_eq!(verify(&whole, &ca("root").pem()), Err(Defect::BadSignature("CN=root".into())));
    let mut params = ca_params("old");
    params.not_after = date_time_ymd(2020, 1, 1);
    let old = signed(params);
    let verdict = verify(&(leaf(&old, |_| ()) + &old.pem()), &root.pem());
    assert!(matches!(verdict, Err(Defect::Expired(_))), "{verdict:?}");
}

#[test]
fn what_openssl_accepts_and_rustls_does_not_is_named() {
    let p521 = include_str!("fixtures/p521-ca.crt");
    for chain in [include_str!("fixtures/sha256.crt"), include_str!("fixtures/sha512.crt")] {
        assert_eq!(verify(chain, p521), Err(Defect::UnsupportedSignature));
    }
    assert_eq!(verify(include_str!("fixtures/v1.crt"), p521), Err(Defect::OldVersion(1)));
}

#[test]
fn clients_need_only_the_dates_and_the_server_usage() {
    let root = ca("root");
    let with = |edit: fn(&mut CertificateParams)| {
        Chain::from_pem(leaf(&root, edit).as_bytes()).unwrap().check_for_clients(NOW)
    };
    assert_eq!(with(|p| p.extended_key_usages = vec![ServerAuth]), Ok(()));
    assert_eq!(with(|p| p.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)), Ok(()));
    assert!(with(|p| p.extended_key_usages = vec![ClientAuth]).is_err());
    assert!(with(|p| p.not_after = date_time_ymd(2020, 1, 1)).is_err());
    assert!(with(|p| p.not_before = date_time_ymd(2060, 1, 1)).is_err());
}

#[test]
fn the_key_must_be_the_leafs() {
    let own = rcgen::generate_simple_self_signed(vec!["a".to_owned()]).unwrap();
    let chain = Chain::from_pem(own.cert.pem().as_bytes()).unwrap();
    assert_eq!(chain.check_key(own.signing_key.serialize_pem().as_bytes()), Ok(()));
    let other = KeyPair::generate().unwrap().serialize_pem();
    assert_eq!(chain.check_key(other.as_bytes()), Err(Defect::KeyMismatch));
    assert!(matches!(chain.check_key(b"x"), Err(Defect::Malformed { .. })));
    let unknown = chain.with_key(PrivateKeyDer::Pkcs8(vec![0; 8].into()));
    assert_eq!(unknown.err(), Some(Defect::UnsupportedKey));
}

#[test]
fn a_ca_is_replaced_without_a_break_only_by_way_of_a_bundle() {
    let (old, new) = (ca("root"), ca("root"));
    let trust = |issuer: &Ca, roots: &str| {
        let chain = Chain::from_pem(leaf(issuer, |_| ()).as_bytes()).unwrap();
        chain.trust(&roots_from_pem(roots.as_bytes()).unwrap(), NOW)
    };
    let both = old.pem() + &new.pem();
    let steps =
        [trust(&old, &old.pem()), trust(&old, &both), trust(&new, &both), trust(&new, &new.pem())];
    for (i, a) in steps.iter().enumerate() {
        for (j, b) in steps.iter().enumerate() {
            assert_eq!(a.conflicts_with(b), i.abs_diff(j) > 1, "steps {i} and {j}");
        }
    }
}
