//! Turns the flags into a session: the live dashboard, a replay, a file browser or one printed status.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_advice::{Invocation, Place, own_path};
use quorate_client::{Client, Config, Credentials, EtcdError};
use quorate_cluster::audit::{AuditOptions, HostScope};
use quorate_cluster::backups::{BackupReader, BackupStore};
use quorate_cluster::connection::{Target, discover};
use quorate_kubernetes::EncryptionConfig;
use quorate_observe::CollectorOptions;
use tokio::sync::OnceCell;

use super::error::{LaunchError, Result};
use super::print::{print, print_once};
use crate::app::{Mode, Settings, World};
use crate::cli::{Flags, generate};
use crate::file_config::{self, FileConfig};
use crate::keymap::Keymap;
use crate::overlays::Login;
use crate::profile_picker::choose;
use crate::replay::{self, Player};
use crate::run::{End, Session};
use crate::style::{Appearance, Colours, ThemeName};
use crate::terminal::Screen;
use crate::workers::BackupSource;
use crate::{file_browser, once, run};

/// How long the exit waits for background work.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(300);

/// The parsed flags, and where each value came from.
pub(super) struct Launcher<'a> {
    invocation: &'a Invocation,
    matches: ArgMatches,
    flags: Flags,
    place: Place,
    backup_reader: Arc<dyn BackupReader>,
    /// The detected cluster, if the flags name none. It is chosen once, so that `:login` cannot change the cluster.
    target: OnceCell<Target>,
}

impl<'a> Launcher<'a> {
    pub(super) fn new(
        invocation: &'a Invocation,
        matches: ArgMatches,
        flags: Flags,
        backup_reader: Arc<dyn BackupReader>,
    ) -> Self {
        let place = Place::detect();
        Self { invocation, matches, flags, place, backup_reader, target: OnceCell::new() }
    }

    /// Whether the flag is on the command line, rather than from a variable or a default.
    fn is_typed(&self, flag: &str) -> bool {
        self.matches.value_source(flag) == Some(ValueSource::CommandLine)
    }

    fn has_endpoints(&self) -> bool {
        let source = self.matches.value_source("endpoints");
        source.is_some_and(|source| source != ValueSource::DefaultValue)
            || self.flags.etcdctl.discovery_srv.is_some()
    }

    /// Fills in the endpoints when no profile is used: from DNS SRV records, or by detection if the flags name none.
    async fn find_endpoints(&self, mut config: Config) -> Result<Config> {
        let flags = &self.flags.etcdctl;
        if let Some(domain) = &flags.discovery_srv {
            let found = discover(domain, &flags.discovery_srv_name, flags.insecure_discovery).await;
            config.endpoints = found.map_err(LaunchError::Discovery)?.endpoints;
        }
        if self.has_endpoints() {
            return Ok(config);
        }
        match self.target.get_or_try_init(|| Target::choose_quietly(&config)).await {
            Ok(target) => Ok(target.apply(config)),
            Err(error) => {
                let report = crate::report::of_this_host(&self.place).await;
                let hint = error.hint().render(&self.place);
                Err(LaunchError::NoCluster { cause: Box::new(error), hint, report })
            }
        }
    }

    /// How the cluster was chosen, if the flags did not name it.
    fn detection_notes(&self) -> &[String] {
        self.target.get().map_or(&[], |target| &target.notes)
    }

    pub(super) fn run(&self) -> Result<ExitCode> {
        let flags = &self.flags;
        if let Some(dir) = &flags.generate {
            generate(dir).map_err(|source| LaunchError::Generate { dir: dir.clone(), source })?;
            return Ok(ExitCode::SUCCESS);
        }
        let default_path = file_config::default_path().unwrap_or_default();
        let path = flags.config.as_ref().unwrap_or(&default_path);
        let mut file = FileConfig::read(path, flags.config.is_some())?;
        if self.place.workload().is_some() {
            // The plugin's tunnels lead to only one cluster.
            if flags.profile.is_some() {
                return Err(LaunchError::ProfileInPlugin);
            }
            file.profiles.clear();
        }
        if let Some(name) = &flags.profile {
            file.profile(name, path)?;
        }
        // There is little work, so two threads suffice and keep the dashboard's own load low.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(LaunchError::Runtime)?;
        let code = runtime.block_on(async {
            if let Some(record) = &flags.replay {
                return self.run_replay(record, &file).await;
            }
            if let Some(path) = &flags.open {
                return self.run_file_browser(path, &file).await;
            }
            if flags.check || flags.once || flags.output.is_some() {
                let session = self.connect(&file, flags.profile.as_deref(), None).await?;
                // --check must print only one line, and monitoring systems merge stderr into stdout, so it omits the
                // notes.
                for note in self.detection_notes().iter().filter(|_| !flags.check) {
                    let _ = writeln!(std::io::stderr(), "{}: {note}", self.invocation.name);
                }
                return print_once(session, flags).await;
            }
            Box::pin(self.run_dashboard(&file)).await
        });
        // Cancelled tasks still have to remove their temporary files, but a hung DNS lookup must not block the exit.
        runtime.shutdown_timeout(SHUTDOWN_LIMIT);
        code
    }

    /// The initial state of a session that has no cluster.
    fn offline_world(&self, file: &FileConfig) -> Result<World> {
        let settings = Settings {
            file: self.flags.open.clone(),
            thresholds: self.flags.thresholds(),
            hide: file.hide.clone(),
            encryption: EncryptionConfig::load(self.flags.encryption_config.as_deref())?,
            zone: TimeZone::system(),
            place: self.place.clone(),
            own_path: own_path(),
            ..Settings::new(Vec::new())
        };
        let mut world = World::new(settings, appearance(&self.flags, file), Timestamp::now());
        world.keymap = Keymap::with(&file.keys)?;
        Ok(world)
    }

    /// Browses a snapshot or a stopped member.
    async fn run_file_browser(&self, path: &Path, file: &FileConfig) -> Result<ExitCode> {
        if self.is_typed("endpoints") {
            return Err(LaunchError::OpenWithEndpoints);
        }
        let world = self.offline_world(file)?;
        let mut signals = run::signals()?;
        let mut screen = Screen::take()?;
        let reader = Arc::clone(&self.backup_reader);
        Ok(file_browser::run(path, world, reader, &mut screen, &mut signals).await?)
    }

    /// Replays a recording interactively, or prints one snapshot from it.
    async fn run_replay(&self, record: &Path, file: &FileConfig) -> Result<ExitCode> {
        let flags = &self.flags;
        let mut world = self.offline_world(file)?;
        let zone = world.settings.zone.clone();
        let named = |source| LaunchError::Replay { record: record.to_owned(), source };
        let mut player = Player::open(record, &mut world).map_err(named)?;
        let last = world.playing.map_or(world.now, |playing| playing.span.1);
        let at = flags.at.as_ref().map(|at| replay::parse_time(at, last, &zone)).transpose()?;
        if flags.check || flags.once || flags.output.is_some() {
            let snapshot = player.seek(at.unwrap_or(last)).ok_or(LaunchError::TimeNotRecorded)?;
            world.now = snapshot.at;
            return print(&once::app_with_snapshot(world, snapshot), flags);
        }
        let mut signals = run::signals()?;
        let mut screen = Screen::take()?;
        match replay::run(player, world, at, &mut screen, &mut signals).await? {
            End::Quit(code) => Ok(code),
            End::PickProfile | End::Login(..) => Ok(ExitCode::SUCCESS),
        }
    }

    /// Runs the dashboard, switching clusters as the operator chooses.
    async fn run_dashboard(&self, file: &FileConfig) -> Result<ExitCode> {
        let flags = &self.flags;
        let (mut login, mut retained) = (None::<Login>, None::<Box<run::RetainedState>>);
        let mut profile = flags.profile.clone();
        let mut is_choosing =
            profile.is_none() && !self.has_endpoints() && !file.profiles.is_empty();
        // Report invalid endpoints and TLS files before switching to the alternate screen.
        let mut first_session = match is_choosing {
            true => None,
            false => Some(self.connect(file, profile.as_deref(), None).await?),
        };
        // That this host's member was chosen is what the operator expects.
        if let Some((session, target)) = first_session.as_mut().zip(self.target.get()) {
            session.world.note = target.notes.first().filter(|_| target.member.is_none()).cloned();
        }
        let mut status_message = None::<String>;
        let keymap = Keymap::with(&file.keys)?;
        let mut signals = run::signals()?;
        let mut screen = Screen::take()?;
        loop {
            if is_choosing {
                let look = appearance(flags, file);
                profile =
                    choose(&mut screen, &file.profiles, &keymap, look, status_message.as_deref())
                        .await?;
                if profile.is_none() {
                    return Ok(ExitCode::SUCCESS);
                }
            }
            let mut session = match first_session.take() {
                Some(session) => session,
                None => match self.connect(file, profile.as_deref(), login.clone()).await {
                    Ok(session) => session,
                    Err(error) if file.profiles.is_empty() => return Err(error),
                    Err(error) => {
                        (status_message, is_choosing) = (Some(error.with_causes()), true);
                        continue;
                    }
                },
            };
            if let Some(retained) = retained.take() {
                retained.restore_into(&mut session.world);
            }
            session.status_message = status_message.take();
            match run::run(session, &mut screen, &mut signals).await? {
                End::Quit(code) => return Ok(code),
                End::PickProfile => (login, is_choosing) = (None, true),
                End::Login(as_user, state) => {
                    (retained, is_choosing) = (Some(state), false);
                    // A mistyped password must not replace working credentials.
                    match self.try_login(file, profile.as_deref(), &as_user).await {
                        Ok(()) => login = Some(as_user),
                        Err(error) => {
                            status_message = Some(format!("login failed: {}", error.with_causes()))
                        }
                    }
                }
            }
        }
    }

    /// Checks that the cluster accepts these credentials.
    async fn try_login(
        &self,
        file: &FileConfig,
        profile: Option<&str>,
        login: &Login,
    ) -> Result<()> {
        let session = self.connect(file, profile, None).await?;
        let answer = session.client.auth().authenticate(&login.user, &login.password).await;
        answer.map(drop).map_err(|error| match error.etcd() {
            Some(EtcdError::AuthFailed) => LaunchError::WrongLogin,
            _ => LaunchError::Client(Box::new(error)),
        })
    }

    /// Builds a session from the flags, the profile called `name` if there is one, and the credentials from `:login`.
    async fn connect(
        &self,
        file: &FileConfig,
        name: Option<&str>,
        login: Option<Login>,
    ) -> Result<Session> {
        let mut flags = self.flags.clone();
        let profile = name.and_then(|name| file.profiles.get(name));
        if let Some(profile) = profile {
            flags.apply_profile(profile, |flag| self.is_typed(flag));
        }
        let password = std::env::var("ETCDCTL_PASSWORD").ok();
        let mut config = flags.config(password, self.is_typed("user"))?;
        if profile.is_none() {
            config = self.find_endpoints(config).await?;
            if let Some(target) = self.target.get().filter(|_| flags.metrics_urls.is_empty()) {
                flags.metrics_urls = target.metrics_urls().to_vec();
            }
        }
        if !self.is_typed("timeout") {
            flags.timeout = flags.timeout.max(flags.etcdctl.longest_timeout().unwrap_or_default());
        }
        if let Some(Login { user, password }) = login {
            config.credentials = Some(Credentials::Password { user, password });
        }
        let settings = Settings {
            name: name.map(str::to_owned),
            interval: flags.refresh,
            thresholds: flags.thresholds(),
            hide: file.hide.clone(),
            encryption: EncryptionConfig::load(flags.encryption_config.as_deref())?,
            backup: profile.map_or_else(Vec::new, |profile| profile.backup.clone()),
            backup_source: profile.and_then(|profile| {
                let store = BackupStore::of(&profile.backup, &self.backup_reader);
                let named = profile.backup_status.as_deref().map(BackupSource::named);
                named.or(store.map(BackupSource::Store))
            }),
            is_protected: profile.is_some_and(|profile| profile.protected),
            has_profiles: !file.profiles.is_empty(),
            zone: TimeZone::system(),
            place: self.place.clone(),
            own_path: own_path(),
            ..Settings::new(config.endpoints.clone())
        };
        let host = if profile.is_some() || self.has_endpoints() {
            HostScope::Cluster
        } else {
            HostScope::WholeHost
        };
        let audit =
            AuditOptions { backup: settings.backup_source.clone(), host, ..Default::default() };
        let mut world = World::new(settings, appearance(&flags, file), Timestamp::now());
        world.keymap = Keymap::with(&file.keys)?;
        if flags.write && !world.settings.is_protected {
            world.mode = Mode::Write;
        }
        let options = CollectorOptions {
            config: config.clone(),
            interval: flags.refresh,
            timeout: flags.timeout,
            metrics_urls: flags.metrics_urls.clone(),
            place: self.place.clone(),
        };
        let client =
            Client::connect(config).await.map_err(|error| LaunchError::Client(Box::new(error)))?;
        let limit = flags.record_limit.saturating_mul(1 << 20);
        let record = flags.record.clone().map(|path| (path, limit));
        let notes = flags.notes.clone();
        let backup_reader = Arc::clone(&self.backup_reader);
        Ok(Session {
            world,
            options,
            audit,
            client,
            backup_reader,
            record,
            notes,
            status_message: None,
        })
    }
}

fn appearance(flags: &Flags, file: &FileConfig) -> Appearance {
    let var = |name| std::env::var(name).unwrap_or_default();
    // no-color.org: present and not empty.
    let is_plain = flags.no_color || !var("NO_COLOR").is_empty() || var("TERM") == "dumb";
    let name = match flags.theme.or(file.theme) {
        _ if is_plain => ThemeName::Plain,
        Some(name) => name,
        // In `15;0` the last number is the background. 7 and 9 to 15 are light colours.
        None => match var("COLORFGBG").rsplit(';').next().and_then(|colour| colour.parse().ok()) {
            Some(7 | 9..=15) => ThemeName::Light,
            Some(_) => ThemeName::Dark,
            None => ThemeName::Neutral,
        },
    };
    // tmux accepts 256 colours even with TERM=screen, and converts them for its terminal.
    let has_many =
        var("TERM").contains("256") || !var("COLORTERM").is_empty() || !var("TMUX").is_empty();
    let colours = if has_many { Colours::Many } else { Colours::Sixteen };
    let is_automatic = !is_plain && flags.theme.or(file.theme).is_none();
    let is_utf8 = !flags.ascii && !file.ascii && is_utf8();
    Appearance { is_automatic, ..Appearance::new(name, colours, is_utf8) }
}

/// Whether the locale is UTF-8. An unset locale counts as UTF-8, as in most containers.
fn is_utf8() -> bool {
    let set = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().filter_map(std::env::var_os);
    let locale = set.map(|value| value.to_string_lossy().to_lowercase()).find(|v| !v.is_empty());
    locale.is_none_or(|locale| locale.contains("utf-8") || locale.contains("utf8"))
}
