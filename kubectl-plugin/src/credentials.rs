//! Finds the CA, a client certificate and the root password, and keeps them in memory.
//!
//! They never reach the disk or a command line. The members' certificates are verified against their
//! advertised names, except with `--auto-tls`.

use quorate_context::{Error, Result};
use quorate_net::{Role, TrustedCas, certificates, check_certificate};

use crate::addresses::Member;
use crate::arguments::Arguments;
use crate::kubectl::{Kubectl, items, text};
use crate::pod::Pod;
use crate::pod_files::{self, File, OWN_FILES};
use crate::settings::Settings;
use crate::volumes::{self, Object, Objects, Source, source};

/// The flags that can name a client certificate and its key, best first. [`Settings`] holds both etcdctl's flags
/// (`cert`, `key`, `cacert`), which the pod's probes and scripts use as clients, and the server's (`*-file`).
const KEY_PAIRS: [[&str; 2]; 3] =
    [["cert", "key"], ["cert-file", "key-file"], ["peer-cert-file", "peer-key-file"]];

#[derive(Default)]
pub struct Credentials {
    /// The values of etcdctl's flags.
    pub flags: Vec<(&'static str, String)>,
    pub files: Vec<File>,
}

impl Credentials {
    /// Looks only for what the user has not passed.
    pub async fn find(
        kubectl: &Kubectl,
        member: &Member,
        objects: Objects,
        arguments: &Arguments,
    ) -> Result<Self> {
        let settings = &Settings::of(&member.pod, &objects);
        let mut search = Search { kubectl, pod: &member.pod, settings, objects, arguments };
        let mut found = Self::default();
        let typed = &arguments.request.connection.etcdctl;
        if typed.user.is_none() && typed.auth_jwt_token.is_none() {
            let hint = "to log in yourself, pass --user NAME after the command";
            found.flags = search.password_flags().await.map_err(|error| error.hint(hint))?;
        }
        if !member.endpoint.is_secure {
            return Ok(found);
        }
        if settings.get("auto-tls") == Some("true") && settings.get("cert-file").is_none() {
            // Each member signs its own certificate. The API server still vouches for the pod.
            found.flags.push(("insecure-skip-tls-verify", "true".into()));
            return Ok(found);
        }
        for (flag, file) in search.tls_files().await? {
            found.flags.push((flag, file.name.clone()));
            found.files.push(file);
        }
        Ok(found)
    }
}

struct Search<'a> {
    kubectl: &'a Kubectl,
    pod: &'a Pod,
    settings: &'a Settings,
    objects: Objects,
    arguments: &'a Arguments,
}

impl Search<'_> {
    /// The `user` and `password` flags from the container's variables. An unreadable Secret is an
    /// error only if no password is found elsewhere.
    async fn password_flags(&mut self) -> Result<Vec<(&'static str, String)>> {
        let is_credential = |name: &str| name.ends_with("PASSWORD") || name == "ETCDCTL_USER";
        let secrets = volumes::of_variables(self.pod, is_credential);
        let failure = secrets.filter_map(|secret| self.objects.failure(&secret)).next();
        let settings = self.settings;
        let user = settings.variable("ETCDCTL_USER").unwrap_or("root");
        let user_password = if let Some(path) = settings.variable("ETCD_ROOT_PASSWORD_FILE") {
            // Bitnami's start script reads the file with the shell, which strips only line feeds.
            Some(("root", self.read(path).await?.text.trim_end_matches('\n').to_owned()))
        } else {
            let root = settings.variable("ETCD_ROOT_PASSWORD").map(|password| ("root", password));
            let separate = settings.variable("ETCDCTL_PASSWORD").map(|password| (user, password));
            // `ETCDCTL_USER` may be NAME:PASSWORD. If a Secret is unreadable, it may hold a raw `$(VARIABLE)`.
            let joined = user.split_once(':').filter(|_| failure.is_none());
            root.or(separate).or(joined).map(|(user, password)| (user, password.to_owned()))
        };
        match (user_password, failure) {
            (Some((user, password)), _) => Ok(vec![("user", user.into()), ("password", password)]),
            (None, Some(error)) => Err(error),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// The TLS files that the user has not passed, by flag. They are read from Secrets and
    /// ConfigMaps if all are stored there, and otherwise with `kubectl exec`.
    async fn tls_files(&mut self) -> Result<Vec<(&'static str, File)>> {
        let mut paths = tls_paths(self.pod, self.settings);
        let typed = self.arguments.request.connection.settings();
        paths.retain(|(flag, _)| typed.iter().all(|(name, _)| name != flag));
        if !paths.iter().all(|(_, path)| matches!(source(self.pod, path), Source::Object(..))) {
            let image = self.arguments.image.as_deref();
            return pod_files::read(self.kubectl, self.pod, &paths, image).await;
        }
        let mut files = Vec::new();
        let with_hint = |error: Error| error.hint(OWN_FILES);
        if let Some(("cacert", path)) = paths.first() {
            files.push(("cacert", self.server_ca(path).await.map_err(with_hint)?));
        }
        // The guessed pair may not be valid for clients. Secrets need no `kubectl exec`, so search all the candidates.
        let needs_key_pair = paths.iter().any(|(flag, _)| *flag == "cert");
        if needs_key_pair {
            let pair = self.accepted_key_pair().await.map_err(with_hint)?;
            files.extend(["cert", "key"].into_iter().zip(pair));
        }
        Ok(files)
    }

    /// The CA that verifies the server. The CA at `path`, which the member trusts for its clients,
    /// need not have issued the server's certificate, so `ca.crt` next to that certificate is tried
    /// first. The last resort is the server's certificate itself.
    async fn server_ca(&mut self, path: &str) -> Result<File> {
        let (trusted, settings) = (self.read(path).await?, self.settings);
        let cert_path = settings.get("cert-file").filter(|_| settings.get("cacert").is_none());
        let Some(cert_path) = cert_path else { return Ok(trusted) };
        let Ok(server) = self.read(cert_path).await else { return Ok(trusted) };
        let beside = self.read(&sibling(cert_path, "ca.crt")).await.ok();
        let mut candidates = beside.into_iter().chain([trusted]);
        Ok(candidates.find(|ca| has_issued(ca, &server)).unwrap_or(server))
    }

    /// A client certificate and key that the member accepts. Other Secrets are searched too,
    /// because a member's own certificates do not always allow client authentication.
    async fn accepted_key_pair(&mut self) -> Result<[File; 2]> {
        let settings = self.settings;
        let ca = match settings.get("trusted-ca-file") {
            Some(path) => self.read(path).await.ok(),
            None => None,
        };
        let is_accepted = |cert: &File| {
            let chain = certificates(cert.text.as_bytes()).unwrap_or_default();
            check_certificate(&chain, Role::Client, None).is_ok()
                && ca.as_ref().is_none_or(|ca| has_issued(ca, cert))
        };
        // If none is accepted, the tools report what is wrong with the first one.
        let mut first_pair = None;
        for [cert, key] in key_pair_paths(settings) {
            match (self.read(cert).await, self.read(key).await) {
                (Ok(cert), Ok(key)) if is_accepted(&cert) => return Ok([cert, key]),
                (cert, key) => {
                    first_pair = first_pair.or(Some(cert.and_then(|cert| Ok([cert, key?]))))
                }
            }
        }
        let others = if ca.is_some() { self.other_secrets().await } else { Vec::new() };
        for secret in &others {
            for (name, _) in self.objects.entries(secret) {
                let key = name.replace(".crt", ".key").replace(".pem", "-key.pem");
                if let (Ok(cert), Ok(key)) = (self.file(secret, name), self.file(secret, &key))
                    && is_accepted(&cert)
                    && !name.starts_with("ca.")
                {
                    self.kubectl.ui.note(format!("Using the client certificate {}.", cert.name));
                    return Ok([cert, key]);
                }
            }
        }
        first_pair.unwrap_or_else(|| Err(Error::failed("found no client certificate")))
    }

    /// Loads the pod's Secrets, followed by the namespace's TLS Secrets if the user may list them.
    async fn other_secrets(&mut self) -> Vec<Object> {
        let mut secrets = Vec::from_iter(volumes::mounted(self.pod).filter(Object::is_secret));
        let list = self.kubectl.get(&["secrets", "--field-selector=type=kubernetes.io/tls"]).await;
        for secret in items(&list.unwrap_or_default()["items"]) {
            let object = Object(format!("secret/{}", text(&secret["metadata"]["name"])));
            self.objects.0.insert(object.clone(), Ok(secret.clone()));
            secrets.push(object);
        }
        self.objects.load(self.kubectl, secrets.clone()).await;
        secrets
    }

    async fn read(&mut self, path: &str) -> Result<File> {
        let Source::Object(object, key) = source(self.pod, path) else {
            return Err(Error::failed(format!(
                "{path} of pod {} is not in a Secret",
                self.pod.name
            )));
        };
        self.objects.load(self.kubectl, [object.clone()]).await;
        self.file(&object, &key)
    }

    fn file(&self, object: &Object, key: &str) -> Result<File> {
        let missing = Error::failed(format!("{} has no key {key}", object.0));
        let text = self.objects.text(object, key);
        let text = text.ok_or_else(|| self.objects.failure(object).unwrap_or(missing))?;
        Ok(File { name: format!("{}/{key}", object.0), text })
    }
}

/// Guesses the container's files for `--cacert`, `--cert` and `--key`, without reading them, and omits those that are
/// not needed. If all are in Secrets or ConfigMaps, [`Search::tls_files`] checks the contents and may choose others.
pub fn tls_paths(pod: &Pod, settings: &Settings) -> Vec<(&'static str, String)> {
    let ca = ["cacert", "trusted-ca-file", "cert-file"].iter().find_map(|flag| settings.get(flag));
    // With a trusted CA, etcd requires client certificates even without --client-cert-auth.
    let pair = match settings.get("trusted-ca-file") {
        Some(ca) if pod.is_kubeadms() => {
            Some(["crt", "key"].map(|end| sibling(ca, &format!("healthcheck-client.{end}"))))
        }
        None if settings.get("cert").is_none() => None,
        _ => key_pair_paths(settings).next().map(|pair| pair.map(str::to_owned)),
    };
    let pair = ["cert", "key"].into_iter().zip(pair.into_iter().flatten());
    ca.map(|path| ("cacert", path.to_owned())).into_iter().chain(pair).collect()
}

fn key_pair_paths(settings: &Settings) -> impl Iterator<Item = [&str; 2]> {
    KEY_PAIRS.iter().filter_map(|[cert, key]| Some([settings.get(cert)?, settings.get(key)?]))
}

fn sibling(path: &str, name: &str) -> String {
    std::path::Path::new(path).with_file_name(name).display().to_string()
}

fn has_issued(ca: &File, cert: &File) -> bool {
    let [ca, chain] = [ca, cert].map(|file| certificates(file.text.as_bytes()).unwrap_or_default());
    TrustedCas::new(&ca).is_ok_and(|trusted| trusted.may_have_issued(&chain))
}
