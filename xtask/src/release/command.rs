//! Builds the binaries of each architecture, assembles the artifacts from them, and optionally tests those.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;
use licences::Licences;
use testbed::programs::add_links;

use super::archive::{self, Archiver};
use super::contents::{Built, PACKAGES, all_programs};
use super::elf::{self, Arch};
use super::legal::{Release, VERSION};
use super::toolchain::Build;
use super::{chart, deb, generated, image, index, krew, redhat, symbols, tarball, trial};
use crate::repo;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Tarball,
    Packages,
    Images,
    Chart,
}

#[derive(clap::Args)]
pub struct Options {
    /// Build for this architecture [default: both]
    #[arg(long, conflicts_with_all = ["programs", "dev"])]
    arch: Option<Arch>,
    /// Output directory [default: target/artifacts/VERSION]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// Assemble only these artifacts
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    /// The URL of the directory in which the archives will be published. Adds the krew manifest
    #[arg(long, value_name = "URL")]
    base_url: Option<String>,
    /// Package maintainer, as NAME <EMAIL>
    #[arg(long, default_value = "The Quorate developers <quorate@localhost>")]
    maintainer: String,
    /// Assemble from the binaries in this directory, instead of building them
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// For tests: use debug binaries, compress little, and copy this host's libraries into the images
    #[arg(long)]
    dev: bool,
    /// Test the artifacts, as packaging/README.md describes. Needs root
    #[arg(long = "try")]
    is_tried: bool,
    /// Only build these programs, and print their paths
    #[arg(long, value_name = "PROGRAM", value_delimiter = ',', value_parser = PossibleValuesParser::new(all_programs()))]
    #[arg(conflicts_with_all = ["programs", "dev", "only", "is_tried"])]
    build: Vec<String>,
    /// The cargo profile of --build
    #[arg(long, default_value = "dist", requires = "build")]
    profile: String,
}

pub fn run(options: &Options) -> Result<()> {
    // Staged directories keep their modes in the packages.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let release = &Release::of_this_tree(&options.maintainer)?;
    let build = Build { release, profile: &options.profile };
    let archs = options.arch.map_or(Arch::ALL.to_vec(), |arch| vec![arch]);
    if !options.build.is_empty() {
        let names = Vec::from_iter(options.build.iter().map(String::as_str));
        return archs.iter().try_for_each(|arch| timed(|| build.run(*arch, &names)).map(drop));
    }
    // What can fail quickly comes before the builds, which take hours.
    index::notes_of_this_release()?;
    let dir =
        options.to.clone().unwrap_or_else(|| repo::target_dir().join("artifacts").join(VERSION));
    fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    let archiver = &Archiver { unix_time: release.unix_time, is_quick: options.dev };
    let licences = &Licences::of_this_tree()?;
    let assembly = Assembly { options, release, archiver, licences, dir: &dir.canonicalize()? };
    assembly.make(Kind::Chart, || Ok(vec![chart::build(archiver, assembly.dir)?]))?;
    let mut made = Vec::new();
    match &options.programs {
        Some(programs) => made.push(assembly.assemble(programs)?),
        None if options.dev => made.push(assembly.assemble(&debug_programs()?)?),
        None if options.only == [Kind::Chart] => {}
        None => {
            for arch in archs {
                made.push(assembly.assemble(&build_programs(&build, arch)?)?);
            }
        }
    }
    timed(|| index::write(assembly.dir, options.base_url.as_deref()))?;
    if options.is_tried {
        made.iter().try_for_each(|(arch, files)| trial::run(*arch, files, options.dev))?;
        if options.only.is_empty() && made.iter().any(|(arch, _)| arch.is_native()) {
            trial::run_on_kubernetes(assembly.dir)?;
        }
    }
    Ok(())
}

/// Builds all programs, and collects them in a directory that `--programs` can reuse.
fn build_programs(build: &Build<'_>, arch: Arch) -> Result<PathBuf> {
    let dir = repo::target_dir().join("programs").join(arch.name());
    let built = timed(|| build.run(arch, &all_programs()))?;
    if dir.exists() {
        fs::remove_dir_all(&dir).with_context(|| dir.display().to_string())?;
    }
    for path in built {
        archive::copy(&path, &dir.join(path.file_name().context("a program has a name")?))?;
    }
    add_links(&dir)?;
    Ok(dir)
}

fn debug_programs() -> Result<PathBuf> {
    repo::build_linked(&all_programs(), false)
}

/// Runs a step, and prints its files with their sizes, and its duration.
fn timed(step: impl FnOnce() -> Result<Vec<PathBuf>>) -> Result<Vec<PathBuf>> {
    let start = Instant::now();
    let files = step()?;
    for file in &files {
        println!("{} ({} KiB)", file.display(), fs::metadata(file)?.len().div_ceil(1024));
    }
    println!("release: that took {:.1} s", start.elapsed().as_secs_f64());
    Ok(files)
}

struct Assembly<'a> {
    options: &'a Options,
    release: &'a Release,
    archiver: &'a Archiver,
    licences: &'a Licences,
    dir: &'a Path,
}

impl Assembly<'_> {
    fn wants(&self, kind: Kind) -> bool {
        self.options.only.is_empty() || self.options.only.contains(&kind)
    }

    fn make(
        &self,
        kind: Kind,
        step: impl FnOnce() -> Result<Vec<PathBuf>>,
    ) -> Result<Vec<PathBuf>> {
        if self.wants(kind) { timed(step) } else { Ok(Vec::new()) }
    }

    /// Makes the artifacts that contain the binaries in `programs`, and returns them with their architecture.
    fn assemble(&self, programs: &Path) -> Result<(Arch, Vec<PathBuf>)> {
        let archs = all_programs().into_iter().map(|name| elf::arch(&programs.join(name)));
        let mut archs = archs.collect::<Result<Vec<_>>>()?;
        archs.dedup();
        ensure!(archs.len() == 1, "{} has binaries of two architectures", programs.display());
        let scratch = tempfile::Builder::new().prefix("quorate-release-").tempdir()?;
        let [stripped, symbols, pages] =
            ["bin", "symbols", "pages"].map(|name| scratch.path().join(name));
        symbols::strip(programs, &stripped)?;
        add_links(&stripped)?;
        if self.wants(Kind::Tarball) || self.wants(Kind::Packages) {
            // The tools print their own pages, which are the same on every architecture.
            let runnable = if archs[0].is_native() { stripped.clone() } else { debug_programs()? };
            generated::write(&runnable, &pages)?;
        }
        let built = &Built {
            arch: archs[0],
            programs: &stripped,
            generated_dir: &pages,
            release: self.release,
            licences: self.licences,
            symbols: &symbols,
            archiver: self.archiver,
            is_for_tests: self.options.dev,
        };
        let files = [
            self.make(Kind::Tarball, || {
                Ok(vec![tarball::build(built, self.dir)?, krew::build(built, self.dir)?])
            })?,
            self.make(Kind::Packages, || {
                symbols::extract(programs, &symbols)?;
                build_packages(built, self.dir)
            })?,
            self.make(Kind::Images, || image::build(built, self.dir))?,
        ];
        Ok((built.arch, files.concat()))
    }
}

pub fn build_packages(built: &Built<'_>, dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for package in &PACKAGES {
        files.push(deb::build(package, built, dir)?);
        files.push(redhat::build(package, built, dir)?);
    }
    Ok(files)
}
