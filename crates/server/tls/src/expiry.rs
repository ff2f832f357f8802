//! When a listener's certificates stop being valid, because they expire or a CA that they depend on does.

use quorate_net::{CertificateInfo, TrustedCas};
use rustls::pki_types::CertificateDer;

/// Unix times in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    /// The first expiry among the member's certificates and their CAs.
    pub certificate: i64,
    /// The first expiry among the CAs. `None` if the files contain no CA.
    pub ca: Option<i64>,
}

impl Expiry {
    /// `chains` are the chains that the listener presents, leaf first, and `trusted` is its CA file.
    pub(super) fn of(chains: &[&[CertificateDer<'_>]], trusted: &[CertificateDer<'_>]) -> Expiry {
        let trusted_cas = TrustedCas::new(trusted).unwrap_or_else(|_| TrustedCas::none());
        let (mut leaves, mut cas) = (Vec::new(), Vec::new());
        for chain in chains {
            let Some(leaf) = chain.first() else { continue };
            leaves.extend(not_after(leaf));
            cas.extend(trusted_cas.issuers(chain).iter().filter_map(not_after));
            // The file may hold only the CAs of the clients. Any of them may be unused, but not all.
            if !trusted.contains(leaf) {
                cas.extend(trusted.iter().filter_map(not_after).max());
            }
        }
        let ca = cas.into_iter().min();
        Expiry { certificate: leaves.into_iter().chain(ca).fold(i64::MAX, i64::min), ca }
    }
}

fn not_after(certificate: &CertificateDer<'_>) -> Option<i64> {
    CertificateInfo::read(certificate).ok().map(|info| info.not_after)
}

#[cfg(test)]
mod unit {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
    };

    use super::*;

    struct Subject(&'static str, KeyPair);

    impl Subject {
        fn new(name: &'static str) -> Subject {
            Subject(name, KeyPair::generate().unwrap())
        }

        fn params(&self) -> CertificateParams {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, self.0);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
        }

        fn signed_by(&self, ca: &Subject, until_year: i32) -> CertificateDer<'static> {
            let mut params = self.params();
            params.not_after = date_time_ymd(until_year, 1, 1);
            params.signed_by(&self.1, &Issuer::new(ca.params(), &ca.1)).unwrap().der().clone()
        }
    }

    #[test]
    fn only_the_cas_in_use_count() {
        let [root, namesake, middle, member] = ["ca", "ca", "middle", "member"].map(Subject::new);
        let ca = |year| root.signed_by(&root, year);
        let other_ca = |year| namesake.signed_by(&namesake, year);
        let leaf = |issuer| member.signed_by(issuer, 2040);
        let pinned = leaf(&member);
        let cases = [
            ("a late CA", vec![leaf(&root)], vec![ca(2050)], 2040, Some(2050)),
            ("an early CA", vec![leaf(&root)], vec![ca(2030)], 2030, Some(2030)),
            ("renewed", vec![leaf(&root), ca(2030)], vec![ca(2030), ca(2050)], 2040, Some(2050)),
            (
                "before a rotation",
                vec![leaf(&root)],
                vec![ca(2030), other_ca(2050)],
                2030,
                Some(2030),
            ),
            ("after it", vec![leaf(&namesake)], vec![ca(2030), other_ca(2050)], 2040, Some(2050)),
            (
                "an intermediate",
                vec![leaf(&middle), middle.signed_by(&root, 2035)],
                vec![ca(2050)],
                2035,
                Some(2035),
            ),
            ("the clients' CA", vec![leaf(&root)], vec![other_ca(2030)], 2030, Some(2030)),
            ("renewed first", vec![leaf(&root)], vec![ca(2050), ca(2030)], 2040, Some(2050)),
            ("an expired CA", vec![leaf(&root)], vec![ca(2020), other_ca(2050)], 2020, Some(2020)),
            (
                "a trusted intermediate",
                vec![leaf(&middle)],
                vec![middle.signed_by(&root, 2050), ca(2035)],
                2035,
                Some(2035),
            ),
            (
                "an unknown root",
                vec![leaf(&middle), middle.signed_by(&root, 2035)],
                vec![],
                2035,
                Some(2035),
            ),
            ("no CA file", vec![leaf(&root)], vec![], 2040, None),
            ("self-signed", vec![pinned.clone()], vec![pinned], 2040, None),
        ];
        let time = |year| date_time_ymd(year, 1, 1).unix_timestamp();
        for (case, chain, trusted, certificate, ca) in cases {
            let expected = Expiry { certificate: time(certificate), ca: ca.map(time) };
            assert_eq!(Expiry::of(&[&chain], &trusted), expected, "{case}");
        }
    }
}
