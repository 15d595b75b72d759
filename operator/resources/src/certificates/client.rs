//! The CA of the client port, and the server and user certificates that it signs.
//!
//! It is separate from the peer CA because it rotates much more slowly: many clients read their CA file only when they start. A successor
//! is published at two thirds of the CA's lifetime and signs from five sixths on. The old CA is trusted until it expires.

use outrigger_tls::{
    Authority, BACKDATED_SECONDS, Cluster, IssueError, Issued, Summary, Validity, Window, check_key, covers,
    is_signed_by,
};

use super::{Files, Lifetimes, issued};

const CURRENT: &str = "ca";
const NEXT: &str = "next";

#[derive(Debug)]
struct Ca {
    authority: Authority,
    validity: Validity,
}

impl Ca {
    fn create(cluster: &Cluster, now: i64, lifetime: i64) -> Result<Self, IssueError> {
        let authority = Authority::mint_for_clients(cluster, Window { now, lifetime })?;
        Ok(Self { authority, validity: Validity { from: now - BACKDATED_SECONDS, until: now + lifetime } })
    }

    /// `None` if its files are missing or damaged, or it has expired.
    fn load(files: &Files, name: &str, cluster: &Cluster, now: i64) -> Option<Self> {
        let pair = issued(files, name).filter(|pair| check_key(&pair.certificate, &pair.key).is_ok())?;
        let authority = Authority::load_for_clients(cluster, pair).ok()?;
        let validity = authority.validity().ok().filter(|validity| now < validity.until)?;
        Some(Self { authority, validity })
    }
}

/// Issues the certificates of one cluster's client port.
#[derive(Debug)]
pub struct ClientIssuer {
    current: Ca,
    next: Option<Ca>,
    /// Whether `next` signs already.
    is_rotated: bool,
}

impl ClientIssuer {
    /// Loads the CAs from `files`, and creates or rotates them if that is due at `now`.
    ///
    /// # Errors
    /// [`IssueError`]: no randomness.
    pub fn renew(
        files: &Files,
        cluster: &Cluster,
        now: i64,
        lifetimes: Lifetimes,
    ) -> Result<Self, IssueError> {
        let mut loaded = [CURRENT, NEXT].into_iter().filter_map(|name| Ca::load(files, name, cluster, now));
        let create = || Ca::create(cluster, now, lifetimes.authority);
        let current = loaded.next().map_or_else(create, Ok)?;
        let next = match loaded.next() {
            None if now >= current.validity.two_thirds() => Some(create()?),
            next => next,
        };
        let Validity { from, until } = current.validity;
        // The overlap matters only if the operator was down when the successor was due.
        let is_published = |next: &Ca| now >= next.validity.from + BACKDATED_SECONDS + lifetimes.overlap;
        let is_rotated = now >= until - (until - from) / 6 && next.as_ref().is_some_and(is_published);
        Ok(Self { current, next, is_rotated })
    }

    /// The CAs with their keys, for [`Self::renew`].
    #[must_use]
    pub fn files(&self) -> Files {
        let mut files = Files::new();
        for (name, ca) in [CURRENT, NEXT].into_iter().zip(self.all()) {
            files.insert(format!("{name}.crt"), ca.certificate.clone());
            files.insert(format!("{name}.key"), ca.key.clone());
        }
        files
    }

    /// The certificates of the CAs to trust, in PEM.
    #[must_use]
    pub fn bundle(&self) -> String {
        self.all().map(|ca| ca.certificate.as_str()).collect()
    }

    /// Returns `kept` if it is still good for exactly these names, and otherwise a new server certificate.
    ///
    /// # Errors
    /// [`IssueError`]: no randomness, or a name that no certificate can hold.
    pub fn server(
        &self,
        kept: Option<Issued>,
        names: &[String],
        window: Window,
    ) -> Result<Issued, IssueError> {
        let has_names = |summary: Summary| {
            summary.names.len() == names.len()
                && names.iter().all(|name| summary.names.contains(name) || covers(&summary.names, name))
        };
        match kept.filter(|kept| self.still_good(kept, window.now).is_some_and(has_names)) {
            Some(kept) => Ok(kept),
            None => self.signer().issue_server(names, window),
        }
    }

    /// Issues a client certificate for an etcd user.
    ///
    /// # Errors
    /// [`IssueError`]: no randomness.
    pub fn issue_user(&self, common_name: &str, window: Window) -> Result<Issued, IssueError> {
        self.signer().issue_client(common_name, window)
    }

    /// Whether a user's certificate needs no renewal.
    #[must_use]
    pub fn keeps_user(&self, issued: &Issued, common_name: &str, now: i64) -> bool {
        self.still_good(issued, now)
            .is_some_and(|summary| summary.common_name.as_deref() == Some(common_name))
    }

    /// The certificate's summary if its key matches, the signing CA issued it, and a third of its lifetime is left.
    fn still_good(&self, pair: &Issued, now: i64) -> Option<Summary> {
        let summary = check_key(&pair.certificate, &pair.key).ok()?;
        let is_ours = is_signed_by(&pair.certificate, &self.signer().issued().certificate, now);
        (is_ours && now < summary.validity.two_thirds()).then_some(summary)
    }

    fn signer(&self) -> &Authority {
        &self.next.as_ref().filter(|_| self.is_rotated).unwrap_or(&self.current).authority
    }

    fn all(&self) -> impl Iterator<Item = &Issued> {
        std::iter::once(&self.current).chain(&self.next).map(|ca| ca.authority.issued())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_800_000_000;
    const LIFETIMES: Lifetimes = Lifetimes { authority: 600_000, leaf: 90_000, overlap: 3600 };

    fn at(files: &Files, now: i64) -> ClientIssuer {
        let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
        ClientIssuer::renew(files, &cluster, now, LIFETIMES).unwrap()
    }

    fn window(now: i64) -> Window {
        Window { now, lifetime: LIFETIMES.leaf }
    }

    #[test]
    fn a_client_that_reloads_its_files_every_sixth_of_the_ca_lifetime_survives_rotations() {
        const STEP: i64 = 10_000;
        let names = ["localhost".to_owned()];
        let (mut files, mut server, mut user) = (Files::new(), None, None::<Issued>);
        let (mut bundles, mut previous_user) = (Vec::new(), None::<Issued>);
        for now in (0..130).map(|step| START + step * STEP) {
            let issuer = at(&files, now);
            files = issuer.files();
            bundles.push(issuer.bundle());
            let served = issuer.server(server, &names, window(now)).unwrap();
            let stale = &bundles[bundles.len().saturating_sub(10)];
            assert!(is_signed_by(&served.certificate, stale, now), "at {}", now - START);
            server = Some(served);
            if !user.as_ref().is_some_and(|user| issuer.keeps_user(user, "app", now)) {
                previous_user = user.replace(issuer.issue_user("app", window(now)).unwrap());
                let is_trusted = |old: &Issued| is_signed_by(&old.certificate, &issuer.bundle(), now + STEP);
                assert!(previous_user.as_ref().is_none_or(is_trusted), "at {}", now - START);
            }
        }
        assert!(previous_user.is_some());
        assert!(!bundles[129].contains(&bundles[0]), "the first CA is dropped");
    }

    #[test]
    fn a_ca_that_was_restored_into_another_namespace_still_signs_for_its_clients() {
        let original = at(&Files::new(), START);
        let moved = Cluster { namespace: "other".into(), name: "orders".into() };
        let restored = ClientIssuer::renew(&original.files(), &moved, START, LIFETIMES).unwrap();
        let server = restored.server(None, &["localhost".to_owned()], window(START)).unwrap();
        assert!(is_signed_by(&server.certificate, &original.bundle(), START));
    }

    #[test]
    fn a_certificate_is_replaced_only_for_a_reason() {
        let names = ["*.orders-peers.shop", "127.0.0.1", "0:0:0:0:0:0:0:1"].map(str::to_owned);
        let issuer = at(&Files::new(), START);
        assert_eq!(at(&issuer.files(), START + 1).files(), issuer.files());
        let first = issuer.server(None, &names, window(START)).unwrap();
        let foreign = at(&Files::new(), START).server(None, &names, window(START)).unwrap();
        let mismatched = Issued { key: foreign.key.clone(), ..first.clone() };
        for (what, kept, names, now, is_kept) in [
            ("unchanged", &first, &names[..], START + 50_000, true),
            ("old", &first, &names[..], START + 60_000, false),
            ("a removed name", &first, &names[..2], START, false),
            ("another CA", &foreign, &names[..], START, false),
            ("another key", &mismatched, &names[..], START, false),
        ] {
            let renewed = issuer.server(Some(kept.clone()), names, window(now)).unwrap();
            assert_eq!(renewed == *kept, is_kept, "{what}");
        }
        let user = issuer.issue_user("app", window(START)).unwrap();
        assert!(issuer.keeps_user(&user, "app", START) && !issuer.keeps_user(&user, "root", START));
    }
}
