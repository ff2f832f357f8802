//! Tries certificates in every role. The reference is `etcdctl` with etcd, and Quorate replaces one of the two at a time.

use super::cases::INTENDED;
use crate::fixture::{POLLING, etcd, private_hosts, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use testbed::wait::block_until;
use testbed::{Member, Version, free_port, free_url, initial_cluster, output, programs, reference};

const HOSTS: &str = "127.0.0.1 m1.etcd.test m_1.etcd.test etcd.test localhost m1.etcd.test.\n";
/// The host's configuration of OpenSSL, which must have no effect.
const FIPS: &str = "openssl_conf = a\n[a]\nalg_section = b\n[b]\ndefault_properties = fips=yes\n";
/// A failure that mentions none of these is not a verdict. It may be a timeout on a busy host.
const CAUSES: &[&str] =
    &["tls: ", "x509: ", "crypto/rsa: ", "revoked", "cannot use", "cannot be used"];
/// What Go prints if the server has closed the connection after the handshake.
const GO_CAUSES: &[&str] = &["error reading server preface", "write: broken pipe"];

pub struct Case {
    pub recipe: String,
    /// The name under which servers and peers are reached.
    pub host: &'static str,
    /// The initials of the roles in which etcd accepts it, if they are known.
    pub roles: Option<&'static str>,
}

impl Case {
    pub fn new(recipe: &str, roles: Option<&'static str>) -> Case {
        Case { recipe: recipe.to_owned(), host: "127.0.0.1", roles }
    }
}

/// What Quorate does, unlike etcd.
pub enum Difference {
    Accepted,
    /// The server logs this cause.
    Rejected(&'static str),
}

/// The error is the output that shows the rejection.
type Verdict = Result<(), String>;

/// The servers that all cases share. Each array has etcd, then Quorate.
struct Bench {
    dir: PathBuf,
    /// The arguments with which `unshare` runs a program with [`HOSTS`].
    unshare: Vec<String>,
    tls_version: &'static str,
    /// These trust the CAs of all cases.
    verifying: Vec<Member>,
    /// These present the certificate of the current case, because both servers reload their files.
    presenting: Vec<Member>,
}

pub fn compare(cases: &[Case], tls_version: &'static str) {
    let dir = tempfile::tempdir().unwrap();
    let made =
        cases.iter().enumerate().map(|(n, case)| make(dir.path(), &n.to_string(), &case.recipe));
    let made = Vec::from_iter(made);
    let bench = Bench::start(dir.path(), &made, tls_version);
    let mut faults = Vec::new();
    for (case, files) in cases.iter().zip(&made) {
        let verdicts = [
            ('c', bench.as_client(files)),
            ('s', bench.as_server(files, case.host)),
            ('p', bench.as_peer(files, case.host)),
        ];
        let accepted = verdicts.iter().filter(|(_, all)| all[0].is_ok());
        let roles = String::from_iter(accepted.map(|(role, _)| role));
        println!("{roles:3} {}", case.recipe);
        let differs =
            verdicts.iter().any(|(_, all)| all.iter().any(|it| it.is_ok() != all[0].is_ok()));
        let is_as_intended = match INTENDED.iter().find(|(recipe, _)| *recipe == case.recipe) {
            None => !differs,
            Some((_, Difference::Accepted)) => differs && roles.is_empty(),
            Some((_, Difference::Rejected(cause))) => {
                differs && bench.verifying[1].process.log_text().contains(cause)
            }
        };
        if !is_as_intended || case.roles.is_some_and(|expected| expected != roles) {
            faults.push(format!("{}\netcd accepts {roles:?}: {verdicts:#?}", case.recipe));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}

fn make(parent: &Path, id: &str, recipe: &str) -> PathBuf {
    let dir = parent.join(id);
    fs::create_dir(&dir).unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-c", include_str!("make.sh"), "make.sh", id, recipe]).current_dir(&dir);
    output(&mut bash).expect(recipe);
    dir
}

fn flag(name: &str, dir: &Path, file: &str) -> String {
    format!("--{name}={}", dir.join(file).display())
}

impl Bench {
    fn start(dir: &Path, cases: &[PathBuf], tls_version: &'static str) -> Bench {
        let recipe =
            "ca; leaf; database -gencrl -crldays 1 | openssl crl -outform DER -out list.crl";
        let good = make(dir, "good", recipe);
        let bundle = cases.iter().flat_map(|case| fs::read(case.join("trusted.pem")).unwrap());
        fs::write(dir.join("bundle.pem"), Vec::from_iter(bundle)).unwrap();
        fs::write(dir.join("fips.cnf"), FIPS).unwrap();
        let mut bench = Bench {
            dir: dir.to_owned(),
            unshare: private_hosts(dir, HOSTS),
            tls_version,
            verifying: Vec::new(),
            presenting: Vec::new(),
        };
        bench.present(&good);
        let pair =
            |dir| vec![flag("cert-file", dir, "chain.pem"), flag("key-file", dir, "leaf.key")];
        let checks = [
            flag("trusted-ca-file", dir, "bundle.pem"),
            flag("client-crl-file", &good, "list.crl"),
        ];
        for (n, program) in [etcd(), programs::server().to_owned()].iter().enumerate() {
            let start = |name: &str, flags: &[String]| {
                let urls = [&free_url().replace("http", "https"), &free_url()].map(String::clone);
                let member = bench.member(program, dir, &format!("{name}-{n}"), urls);
                member.single_node().with_arguments(flags).started()
            };
            let verifying = start("verifying", &[&pair(&good), &checks[..]].concat());
            let presenting = start("presenting", &pair(dir));
            bench.verifying.push(verifying);
            bench.presenting.push(presenting);
        }
        bench
    }

    fn member(
        &self,
        program: &Path,
        dir: &Path,
        name: &str,
        [client, peer]: [String; 2],
    ) -> Member {
        Member::at(Path::new("unshare"), dir, name, &client, &peer)
            .with_leading_arguments(&[&self.unshare[..], &[program.display().to_string()]].concat())
            .with_variable("OPENSSL_CONF", self.dir.join("fips.cnf").to_str().unwrap())
            .with_flag("tls-max-version", self.tls_version)
            // The gateway would connect to its own member, and log rejections that belong to no case.
            .with_arguments(&["--enable-grpc-gateway=false", "--unsafe-no-fsync"])
            .with_arguments(&["--heartbeat-interval=20", "--election-timeout=200"])
    }

    fn present(&self, case: &Path) {
        for file in ["chain.pem", "leaf.key"] {
            fs::copy(case.join(file), self.dir.join(file)).unwrap();
        }
    }

    fn as_client(&self, case: &Path) -> Vec<Verdict> {
        let ca = flag("cacert", &self.dir, "good/ca.pem");
        let flags = [ca, flag("cert", case, "chain.pem"), flag("key", case, "leaf.key")];
        self.connect(&self.verifying, "127.0.0.1", &flags)
    }

    fn as_server(&self, case: &Path, host: &str) -> Vec<Verdict> {
        self.present(case);
        // On a busy host, Quorate presents the previous certificate until its reload has finished.
        let stalls = || self.presenting[1].process.log_text().matches("takes too long").count();
        let attempt = |_| {
            let before = stalls();
            let ca = [flag("cacert", case, "trusted.pem")];
            let mut verdicts = self.connect(&self.presenting, host, &ca);
            verdicts.push(self.as_store(case, host));
            Some(verdicts).filter(|_| stalls() == before)
        };
        (0..5).find_map(attempt).expect("every reload has stalled")
    }

    /// The verdict of the agent's S3 client. etcd stands in for the store, and responds with 404 after a handshake.
    fn as_store(&self, case: &Path, host: &str) -> Verdict {
        let mut agent = Command::new("unshare");
        agent.args(&self.unshare).arg(programs::quorate());
        agent.args([
            "backup",
            "list",
            "--store=s3://b/p",
            "--s3-region=r",
            "--store-timeout=12",
            "--s3-endpoint",
        ]);
        agent.arg(self.presenting[0].client_url.replace("127.0.0.1", host));
        agent.arg(flag("s3-cacert", case, "trusted.pem"));
        agent.envs([("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b"), ("NO_PROXY", "*")]);
        let error = String::from_utf8(agent.output().unwrap().stderr).unwrap();
        if error.contains("HTTP 404") { Ok(()) } else { Err(error) }
    }

    /// The verdicts of `etcdctl` with etcd, `etcdctl` with Quorate, and `quorate ctl` with each.
    fn connect(&self, servers: &[Member], host: &str, flags: &[String]) -> Vec<Verdict> {
        let etcdctl = vec![reference(Version::V3_7_4, "etcdctl").display().to_string()];
        let ours = vec![programs::quorate().display().to_string(), "ctl".to_owned()];
        let tools = [(etcdctl, GO_CAUSES), (ours, &[])];
        let pairs = tools.iter().flat_map(|tool| servers.iter().map(move |server| (tool, server)));
        let verdicts = pairs.map(|((tool, own_causes), server)| {
            let endpoint = format!("--endpoints={}", server.client_url.replace("127.0.0.1", host));
            // Both tools retry until their timeout, so it starts short.
            let mut millis = 100;
            block_until("a verdict", POLLING, || {
                millis *= 2;
                let line =
                    format!("--dial-timeout={millis}ms --command-timeout={millis}ms put a b");
                let mut words =
                    [&self.unshare[..], &tool[..], std::slice::from_ref(&endpoint), flags].concat();
                words.extend(line.split(' ').map(str::to_owned));
                let result = run(Path::new("unshare"), &words);
                let has_cause = CAUSES.iter().chain(*own_causes).any(|it| result.err.contains(it));
                match result.code {
                    0 => Ok(Ok(())),
                    _ if has_cause => Ok(Err(result.err)),
                    _ => Err(format!("{words:?}: {}", result.err)),
                }
            })
        });
        verdicts.collect()
    }

    /// Whether two members with this certificate form a cluster.
    fn as_peer(&self, case: &Path, host: &str) -> Vec<Verdict> {
        let flags = [
            flag("peer-cert-file", case, "chain.pem"),
            flag("peer-key-file", case, "leaf.key"),
            flag("peer-trusted-ca-file", case, "trusted.pem"),
            flag("peer-crl-file", &self.dir, "good/list.crl"),
        ];
        let verdict = |program: PathBuf| {
            let dir = tempfile::tempdir_in(case).unwrap();
            let members = ["m1", "m2"].map(|name| {
                let port = free_port();
                let urls = [free_url(), format!("https://{host}:{port}")];
                let member = self.member(&program, dir.path(), name, urls).with_arguments(&flags);
                member.with_flag("listen-peer-urls", format!("https://127.0.0.1:{port}"))
            });
            let initial = initial_cluster(&members);
            let mut members = members.map(|member| member.with_flag("initial-cluster", &initial));
            members.iter_mut().for_each(Member::start);
            block_until("a cluster or a rejection", POLLING, || {
                let log = members.iter().map(|it| it.process.log_text()).collect::<String>();
                match log.lines().find(|line| CAUSES.iter().any(|cause| line.contains(cause))) {
                    Some(line) => Ok(Err(line.to_owned())),
                    None if log.contains("ready to serve client requests") => Ok(Ok(())),
                    None => Err(members[0].process.log_end()),
                }
            })
        };
        [etcd(), programs::server().to_owned()].map(verdict).into()
    }
}
