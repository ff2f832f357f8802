//! The command lines with which Docker, Podman and Compose start a container.

/// The options of `run` that take no value. Every other option takes one.
const SWITCHES: [&str; 24] = [
    "detach",
    "disable-content-trust",
    "env-host",
    "http-proxy",
    "init",
    "interactive",
    "no-healthcheck",
    "no-hostname",
    "no-hosts",
    "oom-kill-disable",
    "passwd",
    "privileged",
    "publish-all",
    "quiet",
    "read-only",
    "read-only-tmpfs",
    "replace",
    "rm",
    "rmi",
    "rootfs",
    "sig-proxy",
    "tls-verify",
    "tty",
    "unsetenv-all",
];
const SHORT_OPTIONS: [(char, &str); 15] = [
    ('a', "attach"),
    ('c', "cpu-shares"),
    ('d', "detach"),
    ('e', "env"),
    ('h', "hostname"),
    ('i', "interactive"),
    ('l', "label"),
    ('m', "memory"),
    ('P', "publish-all"),
    ('p', "publish"),
    ('q', "quiet"),
    ('t', "tty"),
    ('u', "user"),
    ('v', "volume"),
    ('w', "workdir"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineCommand {
    /// `run` or `create`.
    Run(RunCommand),
    Start {
        names: Vec<String>,
        is_attached: bool,
    },
    ComposeUp {
        project: Option<String>,
        files: Vec<String>,
        is_attached: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunCommand {
    /// By long name. A switch has the value `true`.
    pub options: Vec<(String, String)>,
    pub image: String,
    /// The words after the image.
    pub command: Vec<String>,
}

impl EngineCommand {
    /// `program` is a file name. `None` for any other program or subcommand.
    pub fn parse(program: &str, args: &[String]) -> Option<Self> {
        match program {
            "docker" | "podman" => {}
            "docker-compose" | "podman-compose" => return compose_up(args),
            _ => return None,
        }
        // The subcommand follows the global options, each of which may have a value.
        let is_subcommand = |at: &usize| {
            let follows_option = args[..*at].last().is_some_and(|word| word.starts_with('-'));
            let word = args[*at].as_str();
            matches!(word, "run" | "create" | "start" | "compose")
                || !(word.starts_with('-') || follows_option || word == "container")
        };
        let at = (0..args.len()).find(is_subcommand)?;
        let rest = &args[at + 1..];
        match args[at].as_str() {
            "run" | "create" => RunCommand::parse(rest).map(Self::Run),
            "start" => Some(Self::Start {
                names: rest.iter().filter(|word| !word.starts_with('-')).cloned().collect(),
                is_attached: has_any(rest, &["-a", "-ai", "-ia", "--attach"]),
            }),
            "compose" => compose_up(rest),
            _ => None,
        }
    }

    /// Whether the command lasts as long as its containers.
    pub fn is_attached(&self) -> bool {
        match self {
            Self::Run(run) => run.value("detach") != Some("true"),
            Self::Start { is_attached, .. } | Self::ComposeUp { is_attached, .. } => *is_attached,
        }
    }
}

fn has_any(words: &[String], wanted: &[&str]) -> bool {
    words.iter().any(|word| wanted.contains(&word.as_str()))
}

fn compose_up(args: &[String]) -> Option<EngineCommand> {
    let (global, rest) = args.split_at(args.iter().position(|word| word == "up")?);
    let flags = super::parse_flags(global);
    let values = |names: [&'static str; 2]| {
        let named = flags.iter().filter(move |flag| names.contains(&flag.name.as_str()));
        named.map(|flag| flag.value.clone())
    };
    Some(EngineCommand::ComposeUp {
        project: values(["p", "project-name"]).next_back(),
        files: values(["f", "file"]).collect(),
        is_attached: !has_any(rest, &["-d", "--detach", "--wait"]),
    })
}

impl RunCommand {
    fn parse(args: &[String]) -> Option<Self> {
        let (mut words, mut options) = (args.iter(), Vec::new());
        let image = loop {
            let word = words.next()?;
            let (name, value) = match (word.strip_prefix("--"), word.strip_prefix('-')) {
                (Some(""), _) => break words.next()?,
                (Some(long), _) => {
                    long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)))
                }
                (None, Some(letters)) => short_options(letters, &mut options)?,
                (None, None) => break word,
            };
            let value = value.or(SWITCHES.contains(&name).then_some("true"));
            let value = value.or_else(|| words.next().map(String::as_str))?;
            options.push((name.to_owned(), value.to_owned()));
        };
        Some(Self { options, image: image.clone(), command: words.cloned().collect() })
    }

    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.options.iter().filter(move |(option, _)| option == name);
        named.map(|(_, value)| value.as_str())
    }

    pub fn value<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.values(name).last()
    }
}

/// Splits a word such as `-itp80:80`. Adds its leading switches to `options`, and returns its last
/// option with any attached value.
fn short_options<'a>(
    mut letters: &'a str,
    options: &mut Vec<(String, String)>,
) -> Option<(&'a str, Option<&'a str>)> {
    loop {
        let (letter, name) =
            SHORT_OPTIONS.iter().find(|(letter, _)| letters.starts_with(*letter))?;
        letters = &letters[letter.len_utf8()..];
        if letters.is_empty() {
            return Some((name, None));
        }
        if letters.starts_with('=') || !SWITCHES.contains(name) {
            return Some((name, Some(letters.strip_prefix('=').unwrap_or(letters))));
        }
        options.push(((*name).to_owned(), "true".to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<EngineCommand> {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        EngineCommand::parse(&words[0], &words[1..])
    }

    #[test]
    fn the_image_ends_the_options() {
        let line = "docker --log-level warn container run --rm -dp1:2 -e=A=b --name kv etcd:3 etcd --name m1";
        let Some(EngineCommand::Run(run)) = parse(line) else { panic!("not understood") };
        let options = run.options.iter().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(
            Vec::from_iter(options).join(" "),
            "rm=true detach=true publish=1:2 env=A=b name=kv"
        );
        assert_eq!((&*run.image, &*run.command.join(" ")), ("etcd:3", "etcd --name m1"));
    }

    #[test]
    fn only_commands_that_start_a_container_count() {
        for line in
            ["docker exec kv run", "docker rm -f start", "docker compose down", "cron run a"]
        {
            assert_eq!(parse(line), None, "{line}");
        }
        for (line, is_attached) in [
            ("podman start kv", false),
            ("docker start -a kv", true),
            ("docker compose -f a.yaml up", true),
            ("docker-compose up -d", false),
        ] {
            assert_eq!(
                parse(line).map(|command| command.is_attached()),
                Some(is_attached),
                "{line}"
            );
        }
    }
}
