//! The release's generated Secrets: the CA, its certificates and root's password.
//!
//! They are not in the chart's manifests, and outlive the release as its volumes do. The CA and the
//! password have no other copy, so they are created once and never replaced.

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_advice::progress::report_step;
use quorate_recovery::chart::{Kubernetes, Release};
use quorate_recovery::error::{RecoveryError, Result};
use rand::distr::{Alphanumeric, SampleString};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Proposal;
use super::certificates::{Pair, Subject};

const KEEP: (&str, &str) = ("helm.sh/resource-policy", "keep");
/// Argo CD honours [`KEEP`] when an application is deleted, but not when it prunes.
const NO_PRUNE: (&str, &str) = ("argocd.argoproj.io/sync-options", "Prune=false");
/// Without this, a Secret that is not pruned leaves the application out of sync.
const NO_COMPARE: (&str, &str) = ("argocd.argoproj.io/compare-options", "IgnoreExtraneous");
const CHECKSUM: &str = "checksum/inputs";
const PASSWORD_LENGTH: usize = 32;

/// Keeps Argo CD from pruning the Secrets that chart 0.1.0 rendered, whether or not the values still use them.
pub async fn protect(api: &Kubernetes, release: &Release) -> Result<()> {
    for suffix in ["ca", "root", "tls", "client-tls"] {
        let Some(mut secret) = api.secret(&name(release, suffix)).await? else { continue };
        let annotations = &mut secret["metadata"]["annotations"];
        let has = |(key, option): (&str, &str)| {
            annotations[key].as_str().is_some_and(|options| options.contains(option))
        };
        if !has(KEEP) || (has(NO_PRUNE) && has(NO_COMPARE)) {
            continue;
        }
        for (key, option) in [NO_PRUNE, NO_COMPARE] {
            let options = annotations[key].as_str().into_iter().chain([option]);
            annotations[key] = Vec::from_iter(options).join(",").into();
        }
        api.save_secret(secret).await?;
    }
    Ok(())
}

/// Creates the missing Secrets, and reissues the certificates whose values have changed.
pub async fn provide(
    api: &Kubernetes,
    release: &Release,
    proposal: &Proposal,
    is_serving: bool,
) -> Result<()> {
    let secrets = Secrets { api, release, proposal, is_serving };
    if proposal.needs_password {
        secrets.provide_password().await?;
    }
    secrets.provide_certificates().await
}

struct Secrets<'a> {
    api: &'a Kubernetes,
    release: &'a Release,
    proposal: &'a Proposal,
    /// Whether members are running, which must keep the credentials that they have.
    is_serving: bool,
}

impl Secrets<'_> {
    async fn provide_password(&self) -> Result<()> {
        let name = name(self.release, "root");
        if self.api.secret(&name).await?.is_some() {
            return Ok(());
        }
        if self.is_serving {
            let client = self.release.client(0..self.proposal.replicas).await?;
            let cause = match client.auth().status().await {
                Ok(status) => status.enabled.then(|| "authentication is enabled".to_owned()),
                Err(error) => Some(error.to_string()),
            };
            if let Some(cause) = cause {
                return Err(RecoveryError::refused(
                    format!(
                        "Secret {name} is missing, and root may already have a password: {cause}"
                    ),
                    "Put root's password into that Secret or into auth.existingSecret, under the key `password`.",
                ));
            }
        }
        let password = Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH);
        self.save(self.blank(&name, "Opaque"), &[("password", &password)]).await
    }

    async fn provide_certificates(&self) -> Result<()> {
        let ca = self.api.secret(&name(self.release, "ca")).await?;
        let ca = ca.map(|ca| Pair { certificate: text(&ca, "tls.crt"), key: text(&ca, "tls.key") });
        let (mut outdated, mut is_ca_in_use) = (Vec::new(), self.is_serving);
        for (name, subject) in &self.proposal.certificates {
            let secret = self.api.secret(name).await?;
            is_ca_in_use |= secret.is_some();
            let secret = secret.unwrap_or_else(|| self.blank(name, "kubernetes.io/tls"));
            // The CA's Secret may be missing for as long as nothing has to be issued.
            let issuer = ca.as_ref().map_or(text(&secret, "ca.crt"), |ca| ca.certificate.clone());
            if secret["metadata"]["annotations"][CHECKSUM] != self.checksum(&issuer, subject) {
                outdated.push((secret, subject));
            }
        }
        let ca = match ca {
            _ if outdated.is_empty() => return Ok(()),
            Some(ca) => ca,
            None if is_ca_in_use => return Err(self.missing_ca()),
            None => self.create_ca().await?,
        };
        for (mut secret, subject) in outdated {
            let Pair { certificate, key } =
                ca.issue(subject).map_err(|error| self.bad_ca(error))?;
            secret["metadata"]["annotations"][CHECKSUM] =
                self.checksum(&ca.certificate, subject).into();
            let data = [("ca.crt", &ca.certificate), ("tls.crt", &certificate), ("tls.key", &key)];
            self.save(secret, &data).await?;
        }
        Ok(())
    }

    async fn create_ca(&self) -> Result<Pair> {
        let name = name(self.release, "ca");
        let ca = Pair::new_ca(&name).map_err(|error| self.bad_ca(error))?;
        let data = [("tls.crt", &ca.certificate), ("tls.key", &ca.key)];
        self.save(self.blank(&name, "kubernetes.io/tls"), &data).await?;
        Ok(ca)
    }

    /// Chart 0.1.0 computed the same checksum, so its certificates count as current.
    fn checksum(&self, issuer: &str, subject: &Subject) -> String {
        let inputs = json!([issuer, subject, self.proposal.renew]).to_string();
        hex::encode(Sha256::digest(inputs))
    }

    fn blank(&self, name: &str, kind: &str) -> Value {
        let annotations = Value::from_iter([KEEP, NO_PRUNE, NO_COMPARE]);
        let labels = &self.proposal.labels;
        json!({"metadata": {"name": name, "labels": labels, "annotations": annotations}, "type": kind})
    }

    async fn save(&self, mut secret: Value, data: &[(&str, &String)]) -> Result<()> {
        for (key, text) in data {
            secret["data"][key] = BASE64_STANDARD.encode(text).into();
        }
        let name = secret["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        self.api.save_secret(secret).await?;
        report_step(&format!("wrote Secret {name}"));
        Ok(())
    }

    fn missing_ca(&self) -> RecoveryError {
        let ca = name(self.release, "ca");
        let issued = Vec::from_iter(self.proposal.certificates.keys().cloned()).join(" and ");
        RecoveryError::refused(
            format!("cannot issue certificates: Secret {ca} is missing, and another CA is in use"),
            format!(
                "Restore that Secret. To start with a new CA, uninstall the release, delete the \
                 Secrets {issued}, and install it again. Its volumes are kept."
            ),
        )
    }

    fn bad_ca(&self, error: impl std::fmt::Display) -> RecoveryError {
        RecoveryError::configuration(
            format!("cannot issue certificates with Secret {}: {error}", name(self.release, "ca")),
            "It needs the CA's certificate in tls.crt, and its key in tls.key.",
        )
    }
}

fn name(release: &Release, suffix: &str) -> String {
    format!("{}-{suffix}", release.name)
}

/// Empty if the Secret lacks the key.
fn text(secret: &Value, key: &str) -> String {
    let bytes = BASE64_STANDARD.decode(secret["data"][key].as_str().unwrap_or_default());
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}
