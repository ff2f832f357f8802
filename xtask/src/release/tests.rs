//! Assembles each kind of artifact, with `/bin/true` standing in for the binaries, and reads it with other tools.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use licences::Licences;
use serde_json::Value;
use testbed::programs::LINKS;

use super::archive::{self, Archiver};
use super::command::build_packages;
use super::contents::{Built, PACKAGES, all_commands, all_programs};
use super::generated::SETTINGS;
use super::legal::{Release, VERSION};
use super::{chart, elf, image, index, krew, links, redhat, symbols, tarball};
use crate::repo;

const ARCHIVER: Archiver = Archiver { unix_time: 1_700_000_000, is_quick: true };

struct Fixture {
    dir: tempfile::TempDir,
    licences: Licences,
    is_for_tests: bool,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in all_programs() {
            archive::copy(Path::new("/bin/true"), &path("built").join(name)).unwrap();
        }
        // The service has only its settings.
        for name in all_commands().into_iter().chain(["quorate-backup-agent"]) {
            write_stub_pages(&path("pages").join(name), name);
        }
        symbols::strip(&path("built"), &path("bin")).unwrap();
        symbols::extract(&path("built"), &path("symbols")).unwrap();
        Self { dir, licences: Licences::of_this_tree().unwrap(), is_for_tests: true }
    }

    /// Runs a step with an empty output directory.
    fn make<T>(&self, step: fn(&Built<'_>, &Path) -> Result<T>) -> Result<T> {
        let path = |name: &str| self.dir.path().join(name);
        let release = &Release {
            commit: "0123abcd".to_owned(),
            maintainer: "Somebody <somebody@localhost>".to_owned(),
            unix_time: ARCHIVER.unix_time,
        };
        let built = Built {
            arch: elf::arch(Path::new("/bin/true"))?,
            programs: &path("bin"),
            generated_dir: &path("pages"),
            release,
            licences: &self.licences,
            symbols: &path("symbols"),
            archiver: &ARCHIVER,
            is_for_tests: self.is_for_tests,
        };
        step(&built, &tempfile::tempdir_in(&self.dir)?.keep())
    }
}

fn tar(options: &str, archive: &Path, members: &[&str]) -> String {
    repo::output(Command::new("tar").arg("--numeric-owner").arg(options).arg(archive).args(members))
        .unwrap()
}

fn write_stub_pages(dir: &Path, name: &str) {
    let section = if name == "quorate-server" { 8 } else { 1 };
    let scripts = [format!("{name}.bash"), format!("_{name}"), format!("{name}.fish")];
    let scripts = scripts.map(|script| dir.join("completions").join(script));
    let others = [dir.join("man").join(format!("{name}.{section}")), dir.join(SETTINGS)];
    for file in scripts.iter().chain(&others) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, name).unwrap();
    }
}

fn find_package<'a>(files: &'a [PathBuf], name: &str, end: &str) -> &'a Path {
    let is_it = |file: &&PathBuf| {
        let file = file.file_name().unwrap().to_string_lossy();
        file.starts_with(name) && file.ends_with(end)
    };
    files.iter().find(is_it).unwrap()
}

#[test]
#[ignore = "needs dpkg-deb"]
fn dpkg_reads_the_deb() {
    let fixture = Fixture::new();
    let files = fixture.make(build_packages).unwrap();
    let deb = find_package(&files, "quorate-server", ".deb");
    let dpkg = |option| repo::output(Command::new("dpkg-deb").arg(option).arg(deb)).unwrap();
    let fields = dpkg("-I");
    for part in ["Package: quorate-server", "libc6", "systemd", "postinst", "conffiles"] {
        assert!(fields.contains(part), "{part} in\n{fields}");
    }
    let listing = dpkg("-c");
    let line = |path: &str| listing.lines().find(|line| line.ends_with(path)).unwrap().to_owned();
    assert!(line("./usr/bin/quorate-server").starts_with("-rwxr-xr-x root/root"));
    assert!(line("./etc/default/quorate-server").starts_with("-rw-r----- root/root"));
    assert!(listing.contains("./usr/lib/systemd/system/quorate-server.service"));
    assert!(line("man8/quorate-server.8.gz").starts_with("-rw-r--r-- root/root"));
    line("./usr/share/zsh/vendor-completions/_quorate-server");
}

#[test]
#[ignore = "needs dpkg-deb"]
fn the_rpm_parses() {
    let fixture = Fixture::new();
    let files = fixture.make(build_packages).unwrap();
    let package = rpm::Package::open(find_package(&files, "quorate-server", ".rpm")).unwrap();
    let metadata = &package.metadata;
    assert_eq!(metadata.get_name().unwrap(), "quorate-server");
    let paths = metadata.get_file_paths().unwrap();
    for path in ["/usr/lib/systemd/system/quorate-server.service", "/usr/share/doc/quorate-server"]
    {
        assert!(paths.contains(&PathBuf::from(path)), "{path}");
    }
    let requires = metadata.get_requires().unwrap();
    assert!(requires.iter().any(|need| need.name.starts_with("libc.so.6")));
    // CentOS 7 has rpm 4.11.
    for feature in requires.iter().filter(|need| need.name.starts_with("rpmlib(")) {
        assert!(["3.0.4-1", "4.0-1", "4.6.0-1"].contains(&&*feature.version), "{feature:?}");
    }
    let entries = metadata.get_file_entries().unwrap();
    let settings = entries.iter().find(|e| e.path() == Path::new("/etc/default/quorate-server"));
    assert!(settings.unwrap().flags().contains(rpm::FileFlags::NOREPLACE));
}

#[test]
#[ignore = "needs dpkg-deb and rpm"]
fn rpm_reads_the_rpm() {
    let fixture = Fixture::new();
    let files = fixture.make(build_packages).unwrap();
    let tools = find_package(&files, "quorate-tools", ".rpm");
    let rpm = |options: &str| repo::output(Command::new("rpm").arg(options).arg(tools)).unwrap();
    let listing = rpm("-qpl");
    for file in [
        "/usr/bin/quorate",
        "/usr/share/man/man1/quorate.1.gz",
        "/usr/share/bash-completion/completions/quorate",
        "/usr/share/zsh/site-functions/_quorate",
        "/usr/share/fish/vendor_completions.d/quorate.fish",
    ] {
        assert!(listing.lines().any(|line| line == file), "{file} in\n{listing}");
    }
    let details = rpm("-qplv");
    for name in LINKS {
        assert!(details.contains(&format!(" /usr/bin/{name} -> quorate\n")), "{details}");
    }
    assert!(rpm("-K").contains("digests"), "{}", rpm("-K"));
}

#[test]
#[ignore = "needs rpm"]
fn rpm_finds_the_size_of_the_uncompressed_archive() {
    let fixture = Fixture::new();
    let compressed = |built: &Built<'_>, dir: &Path| {
        let archiver = &Archiver { is_quick: false, ..ARCHIVER };
        redhat::build(&PACKAGES[0], &Built { archiver, ..*built }, dir)
    };
    let file = fixture.make(compressed).unwrap();
    let size = repo::output(Command::new("rpm").args(["-qp", "--qf", "%{ARCHIVESIZE}"]).arg(&file));
    let archive = Command::new("rpm2cpio").arg(&file).output().unwrap().stdout;
    assert_eq!(size.unwrap(), archive.len().to_string());
}

#[test]
#[ignore = "needs dpkg-deb"]
fn every_link_and_runbook_resolves_where_it_is_installed() {
    let fixture = Fixture::new();
    let root = fixture.dir.path().join("root");
    let (usr, local) = (root.join("usr"), root.join("usr/local"));
    fs::create_dir_all(&local).unwrap();
    let tarball = fixture.make(tarball::build).unwrap();
    tar("-xf", &tarball, &["--strip-components=1", "-C", local.to_str().unwrap()]);
    let packages = fixture.make(build_packages).unwrap();
    for package in &PACKAGES {
        let deb = find_package(&packages, package.name, ".deb");
        repo::output(Command::new("dpkg-deb").arg("-x").arg(deb).arg(&root)).unwrap();
    }
    for prefix in [usr, local] {
        assert!(prefix.join("bin/quorate").symlink_metadata().unwrap().is_file());
        assert!(prefix.join("share/man/man1/quorate.1.gz").is_file());
        for name in LINKS {
            assert_eq!(fs::read_link(prefix.join("bin").join(name)).unwrap(), Path::new("quorate"));
        }
        assert!(prefix.join("share/man/man1/kubectl-quorate.1.gz").is_file());
        let manual = prefix.join("share/doc/quorate");
        assert!(manual.join("README.md").is_file());
        let alerts = fs::read_to_string(manual.join("packaging/monitoring/alerts.yaml")).unwrap();
        assert!(alerts.contains("runbook: docs/"));
        let broken = links::broken(&prefix.join("share/doc"), &manual);
        assert!(broken.is_empty(), "{broken:#?}");
    }
}

#[test]
#[ignore = "needs bash and CA certificates"]
fn an_image_has_etcds_layout_and_no_dynamic_binary() {
    let fixture = Fixture::new();
    let files = fixture.make(image::build).unwrap();
    let json =
        |image, name: &str| serde_json::from_str::<Value>(&tar("-xOf", image, &[name])).unwrap();
    let mut users = Vec::new();
    for image in &files {
        let manifest = &json(image, "manifest.json")[0];
        let config = json(image, manifest["Config"].as_str().unwrap());
        users.push(
            format!("{} {}", manifest["RepoTags"][0], config["config"]["User"]).replace('"', ""),
        );
    }
    let expected = [("quorate", 65532), ("quorate-kubeadm", 0), ("quorate-tools", 65532)];
    assert_eq!(users, expected.map(|(name, id)| format!("{name}:{VERSION} {id}:{id}")));

    let layer = json(&files[0], "manifest.json")[0]["Layers"][0].as_str().unwrap().to_owned();
    tar("-xf", &files[0], &["-C", fixture.dir.path().to_str().unwrap()]);
    let listing = tar("-tvf", &fixture.dir.path().join(layer), &[]);
    for name in LINKS.iter().chain(&["etcdctl", "etcdutl"]) {
        assert!(listing.contains(&format!("usr/local/bin/{name} -> quorate\n")), "{listing}");
    }
    for (start, end) in [
        ("drwxr-xr-x 65532/65532", "var/lib/etcd"),
        ("drwxr-xr-x 65532/65532", "etcd-data"),
        ("drwxrwxrwt 0/0", "tmp"),
        ("-rw-r--r-- 0/0", "etc/ssl/certs/ca-certificates.crt"),
        ("l", "usr/local/bin/etcd -> quorate-server"),
    ] {
        let is_it =
            |line: &str| line.starts_with(start) && line.trim_end_matches('/').ends_with(end);
        assert!(listing.lines().any(is_it), "{start} {end} in\n{listing}");
    }
    let refusal = Fixture { is_for_tests: false, ..fixture }.make(image::build).unwrap_err();
    assert!(refusal.to_string().contains("quorate-server is linked dynamically"), "{refusal}");
}

/// krew's `extractTARGZ` fails on any entry but a file or a directory.
#[test]
#[ignore = "needs binutils"]
fn the_krew_manifest_names_an_archive_without_links() {
    let fixture = Fixture::new();
    let file = fixture.make(krew::build).unwrap();
    let listing = tar("-tvf", &file, &[]);
    assert!(listing.lines().all(|line| line.starts_with('-')), "{listing}");
    assert!(tar("-tvf", &file, &["kubectl-quorate", "LICENSE"]).contains("-rwxr-xr-x"));
    let manifest = krew::manifest(file.parent().unwrap(), "https://example.com/0/").unwrap();
    let platform = format!(
        "uri: \"https://example.com/0/{}\"\n      sha256: \"{}\"\n      bin: kubectl-quorate\n",
        file.file_name().unwrap().display(),
        archive::sha256(&file).unwrap()
    );
    assert!(manifest.ends_with(&platform), "{manifest}");
}

#[test]
#[ignore = "long"]
fn a_second_assembly_has_the_same_checksums() {
    let everything = |built: &Built<'_>, dir: &Path| {
        tarball::build(built, dir)?;
        krew::build(built, dir)?;
        build_packages(built, dir)?;
        image::build(built, dir)?;
        chart::build(built.archiver, dir)?;
        index::write(dir, Some("https://example.com/0/"))?;
        repo::output(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(dir))?;
        Ok(fs::read_to_string(dir.join("SHA256SUMS"))?)
    };
    let first = Fixture::new().make(everything).unwrap();
    // Archives record whole seconds.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(Fixture::new().make(everything).unwrap(), first);
}

#[test]
fn the_chart_and_the_changelog_name_this_release() {
    let dir = tempfile::tempdir().unwrap();
    let listing = tar("-tf", &chart::build(&ARCHIVER, dir.path()).unwrap(), &[]);
    assert!(listing.lines().all(|line| line.starts_with("quorate")), "{listing}");
    assert!(listing.contains("quorate/templates/statefulset.yaml"), "{listing}");
    index::notes_of_this_release().unwrap();
}
