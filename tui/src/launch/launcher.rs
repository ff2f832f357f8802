//! Turns the flags into a session: the live dashboard, a replay, a file browser or one printed status.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_advice::own_path;
use quorate_client::{Client, Credentials, EtcdError};
use quorate_cluster::audit::{AuditOptions, HostScope};
use quorate_cluster::backups::{BackupReader, BackupStore};
use quorate_context::connection::{Chosen, Connection, ConnectionError, Intent, Origin, Profiles};
use quorate_context::{Context, Error, Result};
use quorate_kubernetes::EncryptionConfig;
use quorate_observe::CollectorOptions;
use tokio::sync::mpsc;

use super::print::{print, print_once};
use crate::app::{Mode, Settings, World};
use crate::cli::Flags;
use crate::file_config::FileConfig;
use crate::keymap::Keymap;
use crate::overlays::Login;
use crate::profile_picker::choose;
use crate::replay::{self, PlayError, Player};
use crate::run::{End, Session};
use crate::style::{Appearance, Colours, ThemeName};
use crate::terminal::Screen;
use crate::workers::BackupSource;
use crate::{file_browser, once, run};

/// How long the exit waits for background work.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(300);

/// Makes the reader of a cluster's backups. The stores' code is in another crate.
pub type ReaderFor = fn(&Context) -> Arc<dyn BackupReader>;

/// Returns the exit code of a verdict, or of a signal.
pub fn launch(flags: Flags, context: &Context, reader_for: ReaderFor) -> Result<ExitCode> {
    Launcher { flags, context, reader_for }.run()
}

struct Launcher<'a> {
    flags: Flags,
    context: &'a Context,
    reader_for: ReaderFor,
}

impl Launcher<'_> {
    /// The name after `--profile`.
    fn profile(&self) -> Option<&str> {
        self.context.connection.sources().flags.own.profile.as_deref()
    }

    /// The command's own connection is chosen once, so that `:login` cannot change the cluster.
    fn connection_for(&self, file: &FileConfig, name: Option<&str>) -> Result<Connection> {
        let own = &self.context.connection;
        match name.and_then(|name| file.profiles.get_key_value(name)) {
            Some((name, profile)) => own.with_profile(name, profile).map_err(unusable),
            None => Ok(own.clone()),
        }
    }

    /// A member that is down may be why there is no cluster to connect to, so the error describes this host.
    async fn choose<'c>(&self, connection: &'c Connection) -> Result<&'c Chosen> {
        match connection.choose(Intent::Watch).await {
            Err(error @ ConnectionError::Target(_)) => {
                let report = crate::report::of_this_host(&self.context.place).await;
                let hint = error.hint().unwrap_or_default().then(report);
                Err(unusable(error).hint(hint))
            }
            chosen => chosen.map_err(unusable),
        }
    }

    fn run(&self) -> Result<ExitCode> {
        let flags = &self.flags;
        let path = flags.config.clone().unwrap_or_else(Profiles::default_path);
        let mut file = FileConfig::read(&path, flags.config.is_some()).map_err(failed)?;
        if self.context.place.workload().is_some() {
            // The plugin's tunnels lead to only one cluster.
            file.profiles.clear();
        }
        // There is little work, so two threads suffice and keep the dashboard's own load low.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(|error| failed(error).context("cannot start the runtime"))?;
        let code = runtime.block_on(async {
            if let Some(record) = &flags.replay {
                return self.run_replay(record, &file).await;
            }
            if let Some(path) = &flags.open {
                return self.run_file_browser(path, &file).await;
            }
            if flags.prints_once() {
                let session = self.connect(&file, self.profile(), None).await?;
                // --check must print only one line, and monitoring systems merge stderr into stdout, so it omits the
                // notes.
                if !flags.check
                    && let Some(chosen) = self.context.connection.chosen()
                {
                    chosen.target.notes.iter().for_each(|note| self.context.ui.note(note));
                }
                return print_once(session, flags, &self.context.ui).await;
            }
            Box::pin(self.run_dashboard(&file)).await
        });
        // Cancelled tasks still have to remove their temporary files, but a hung DNS lookup must not block the exit.
        runtime.shutdown_timeout(SHUTDOWN_LIMIT);
        code
    }

    /// The initial state. `of_cluster` has the settings that depend on the cluster.
    fn world(&self, file: &FileConfig, of_cluster: Settings) -> Result<World> {
        let encryption = EncryptionConfig::load(self.flags.encryption_config.as_deref());
        let settings = Settings {
            file: self.flags.open.clone(),
            hide: file.hide.clone(),
            encryption: encryption.map_err(failed)?,
            zone: TimeZone::system(),
            place: self.context.place.clone(),
            own_path: own_path(),
            ..of_cluster
        };
        let mut world = World::new(settings, appearance(&self.flags, file), Timestamp::now());
        world.keymap = Keymap::with(&file.keys).map_err(failed)?;
        Ok(world)
    }

    fn offline_world(&self, file: &FileConfig) -> Result<World> {
        let thresholds = self.flags.thresholds(None);
        self.world(file, Settings { thresholds, ..Settings::new(Vec::new()) })
    }

    /// Browses a snapshot or a stopped member.
    async fn run_file_browser(&self, path: &Path, file: &FileConfig) -> Result<ExitCode> {
        if self.context.connection.sources().flags.names_cluster() {
            return Err(Error::failed(
                "--open uses no cluster. To compare a file with a cluster, connect to it and enter :open --from-file FILE.",
            ));
        }
        let world = self.offline_world(file)?;
        let (mut screen, mut signals) = take_terminal()?;
        let reader = (self.reader_for)(self.context);
        file_browser::run(path, world, reader, &mut screen, &mut signals).await.map_err(failed)
    }

    /// Replays a recording interactively, or prints one snapshot from it.
    async fn run_replay(&self, record: &Path, file: &FileConfig) -> Result<ExitCode> {
        let flags = &self.flags;
        let mut world = self.offline_world(file)?;
        let zone = world.settings.zone.clone();
        let named =
            |error: PlayError| failed(error).context(format!("cannot replay {}", record.display()));
        let mut player = Player::open(record, &mut world).map_err(named)?;
        let last = world.playing.map_or(world.now, |playing| playing.span.1);
        let at = flags.at.as_ref().map(|at| replay::parse_time(at, last, &zone));
        let at = at.transpose().map_err(failed)?;
        if flags.prints_once() {
            let snapshot = player.seek(at.unwrap_or(last));
            let snapshot =
                snapshot.ok_or(Error::failed("the recording does not cover that time"))?;
            world.now = snapshot.at;
            return print(&once::app_with_snapshot(world, snapshot), flags, &self.context.ui);
        }
        let (mut screen, mut signals) = take_terminal()?;
        replay::run(player, world, at, &mut screen, &mut signals).await.map_err(failed)
    }

    /// Runs the dashboard, switching clusters as the operator chooses.
    async fn run_dashboard(&self, file: &FileConfig) -> Result<ExitCode> {
        let flags = &self.flags;
        let (mut login, mut retained) = (None::<Login>, None::<Box<run::RetainedState>>);
        let mut profile = self.profile().map(str::to_owned);
        let mut is_choosing = !self.context.connection.is_named() && !file.profiles.is_empty();
        // Report invalid endpoints and TLS files before switching to the alternate screen.
        let mut first_session = match is_choosing {
            true => None,
            false => Some(self.connect(file, profile.as_deref(), None).await?),
        };
        // That this host's member was chosen is what the operator expects.
        if let Some((session, chosen)) =
            first_session.as_mut().zip(self.context.connection.chosen())
        {
            let target = &chosen.target;
            session.world.note = target.notes.first().filter(|_| target.member.is_none()).cloned();
        }
        let mut status_message = None::<String>;
        let keymap = Keymap::with(&file.keys).map_err(failed)?;
        let (mut screen, mut signals) = take_terminal()?;
        loop {
            if is_choosing {
                let look = appearance(flags, file);
                profile =
                    choose(&mut screen, &file.profiles, &keymap, look, status_message.as_deref())
                        .await
                        .map_err(failed)?;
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
                        (status_message, is_choosing) = (Some(error.message), true);
                        continue;
                    }
                },
            };
            if let Some(retained) = retained.take() {
                retained.restore_into(&mut session.world);
            }
            session.status_message = status_message.take();
            match run::run(session, &mut screen, &mut signals).await.map_err(failed)? {
                End::Quit(code) => return Ok(code),
                End::PickProfile => (login, is_choosing) = (None, true),
                End::Login(as_user, state) => {
                    (retained, is_choosing) = (Some(state), false);
                    // A mistyped password must not replace working credentials.
                    match self.try_login(file, profile.as_deref(), &as_user).await {
                        Ok(()) => login = Some(as_user),
                        Err(error) => status_message = Some(format!("login failed: {error}")),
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
            Some(EtcdError::AuthFailed) => Error::failed("wrong user or password"),
            _ => Error::failed(error.to_string()),
        })
    }

    /// Builds a session from the flags, the profile called `name` if there is one, and the credentials from `:login`.
    async fn connect(
        &self,
        file: &FileConfig,
        name: Option<&str>,
        login: Option<Login>,
    ) -> Result<Session> {
        let flags = &self.flags;
        let profile = name.and_then(|name| file.profiles.get(name));
        let connection = self.connection_for(file, name)?;
        let chosen = self.choose(&connection).await?;
        let mut config = chosen.config().map_err(unusable)?;
        let backup_reader =
            (self.reader_for)(&Context { connection: connection.clone(), ..self.context.clone() });
        if let Some(Login { user, password }) = login {
            config.credentials = Some(Credentials::Password { user, password });
        }
        let is_protected = profile.is_some_and(|profile| profile.protected);
        let thresholds = flags.thresholds(profile);
        let (name, profile) =
            if connection.is_cluster_of_profile().await { (name, profile) } else { (None, None) };
        let settings = Settings {
            name: name.map(str::to_owned),
            interval: flags.refresh,
            thresholds,
            backup: profile.map_or_else(Vec::new, |profile| profile.backup.clone()),
            backup_source: profile.and_then(|profile| {
                let store = BackupStore::of(&profile.backup, &backup_reader);
                let named = profile.backup_status.as_deref().map(BackupSource::named);
                named.or(store.map(BackupSource::Store))
            }),
            is_protected,
            has_profiles: !file.profiles.is_empty(),
            ..Settings::new(config.endpoints.clone())
        };
        let host = match chosen.origin {
            Origin::Host => HostScope::WholeHost,
            _ if chosen.target.member.is_some() => HostScope::Local,
            _ => HostScope::Cluster,
        };
        let audit =
            AuditOptions { backup: settings.backup_source.clone(), host, ..Default::default() };
        let mut world = self.world(file, settings)?;
        if flags.write && !world.settings.is_protected {
            world.mode = Mode::Write;
        }
        let options = CollectorOptions {
            config: config.clone(),
            interval: flags.refresh,
            timeout: flags.polling_timeout(&connection.sources().flags),
            metrics_urls: chosen.metrics_urls(),
            place: self.context.place.clone(),
        };
        let client =
            Client::connect(config).await.map_err(|error| Error::failed(error.to_string()))?;
        let limit = flags.record_limit.saturating_mul(1 << 20);
        let record = flags.record.clone().map(|path| (path, limit));
        let notes = flags.notes.clone();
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

/// The signals come first, so that none can end the process while the terminal is in raw mode.
fn take_terminal() -> Result<(Screen, mpsc::Receiver<u8>)> {
    let signals = run::signals().map_err(failed)?;
    Ok((Screen::take().map_err(failed)?, signals))
}

fn unusable(error: ConnectionError) -> Error {
    error.into_error(1)
}

/// The error and its causes, on one line.
fn failed(error: impl std::error::Error + 'static) -> Error {
    let first: &dyn std::error::Error = &error;
    let chain = std::iter::successors(Some(first), |&error| error.source());
    Error::failed(Vec::from_iter(chain.map(ToString::to_string)).join(": "))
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
