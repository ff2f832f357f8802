//! The interactive demo's guided tour: the leader fails and recovers, a prefix is deleted and restored, the quota
//! fills up and is freed, and two members are lost. Each event is announced on the dashboard beforehand.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb::{AlarmMember, AlarmType, CompactionRequest, PutRequest};

use super::deadline::POLL_INTERVAL;
use super::disaster;
use super::environment::Environment;
use super::error::{DemoError, Result};
use super::mistake::{self, Mistake, ORDERS, delete_prefix};

/// Time to read an announcement before anything happens.
const READING_TIME: Duration = Duration::from_secs(12);
/// How long the user gets to clear the NOSPACE alarm before the demo does.
const ACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the user gets to restore the deleted prefix before the demo does.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(120);
/// The prefix of the keys that fill the database.
const FILLER: &str = "/forgotten/cache/";
const FILLER_BYTES: usize = 1 << 20;

/// Which incidents the tour stages.
pub enum Itinerary {
    Whole,
    Calm,
    /// Only the loss of quorum, as soon as this file exists.
    DisasterWhen(PathBuf),
}

/// Runs once. The demo continues until the user quits the dashboard.
pub struct Tour {
    notes: PathBuf,
}

impl Tour {
    /// The dashboard shows the last line of the file `notes`.
    pub fn new(notes: PathBuf, itinerary: &Itinerary) -> Result<Self> {
        let tour = Self { notes };
        let next = match itinerary {
            Itinerary::Whole => "The leader is about to fail.",
            Itinerary::Calm | Itinerary::DisasterWhen(_) => "Press q to quit the demo.",
        };
        tour.announce(&format!(
            "Three members, 40 writes per second and a backup every minute. {next}"
        ))?;
        Ok(tour)
    }

    /// Errors are shown as notes too, because the dashboard occupies the terminal.
    pub async fn run(&self, env: &mut Environment, itinerary: &Itinerary) {
        if let Err(error) = self.follow(env, itinerary).await {
            // If this fails too, there is nowhere to report it.
            self.announce(&format!("The tour failed; press q to quit the demo. Cause: {error}"))
                .ok();
        }
    }

    async fn follow(&self, env: &mut Environment, itinerary: &Itinerary) -> Result<()> {
        match itinerary {
            Itinerary::Calm => return Ok(()),
            Itinerary::Whole => {
                self.kill_leader(env).await?;
                self.delete_orders(env).await?;
                self.fill_quota(&env.cluster.client).await?;
            }
            Itinerary::DisasterWhen(file) => {
                while !file.exists() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        self.lose_quorum(env).await
    }

    fn announce(&self, note: &str) -> Result<()> {
        let line = note.replace('\n', " ") + "\n";
        std::fs::write(&self.notes, line).map_err(DemoError::file("write", &self.notes))
    }

    async fn kill_leader(&self, env: &mut Environment) -> Result<()> {
        tokio::time::sleep(READING_TIME).await;
        let leader = env.cluster.leader().await?;
        let member = &mut env.cluster.members[leader];
        let name = member.name.clone();
        self.announce(&format!(
            "Killing the leader {name} in 5 seconds. Watch the STATE column and the findings."
        ))?;
        tokio::time::sleep(Duration::from_secs(5)).await;
        member.process.kill();
        self.announce(&format!("{name} is down. Writes continue under a new leader, but one more failure would lose quorum."))?;
        tokio::time::sleep(READING_TIME).await;
        member.process.restart()?;
        member.wait_ready().await?;
        self.announce(&format!("{name} has restarted and caught up. Press 9 to see the events."))?;
        tokio::time::sleep(READING_TIME).await;
        Ok(())
    }

    async fn delete_orders(&self, env: &Environment) -> Result<()> {
        let before = jiff::Zoned::now().strftime("%H:%M:%S").to_string();
        self.announce(&format!(
            "Someone is about to delete {ORDERS} by mistake. Press 4 to see the keys."
        ))?;
        tokio::time::sleep(READING_TIME).await;
        let mistake = Mistake::make(&env.cluster.client).await?;
        self.announce(&format!(
            "{ORDERS} is gone. Enter :write, press t and enter {before} to open the past, w to see what changed, and a to restore. Or wait 2 minutes."
        ))?;
        let start = Instant::now();
        while !mistake.is_repaired(&env.cluster.client).await? {
            if start.elapsed() > RESTORE_TIMEOUT {
                self.announce(
                    "Fixing it: `quorate history` finds the deletion, and `quorate restore-keys` undoes it.",
                )?;
                mistake::find_and_restore(&env.tools).await?;
                tokio::time::sleep(READING_TIME).await;
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.announce(&format!(
            "{ORDERS} is back, and the load never stopped. Press b to see the backups, or 1 for the overview."
        ))?;
        tokio::time::sleep(2 * READING_TIME).await;
        Ok(())
    }

    async fn fill_quota(&self, client: &Client) -> Result<()> {
        self.announce(
            "A client is now filling the database up to its small quota. Watch the DATABASE column.",
        )?;
        let value = vec![b'x'; FILLER_BYTES];
        let mut n_keys = 0;
        while !has_alarm(client).await? {
            n_keys += 1;
            let key = format!("{FILLER}{n_keys:04}").into();
            let put = PutRequest { key, value: value.clone().into(), ..PutRequest::default() };
            // Only the alarm shows that the database is full: on a busy host, a put may also time out.
            client.kv().put(put).await.ok();
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        self.announce("NOSPACE: writes are rejected. Press 2 for the commands that fix this, or wait a minute for the demo to run them.")?;
        let start = Instant::now();
        while start.elapsed() < ACTION_TIMEOUT && has_alarm(client).await? {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.announce(&format!(
            "Fixing it: delete {FILLER}, compact, defragment each member, disarm the alarm."
        ))?;
        free_space(client).await?;
        tokio::time::sleep(READING_TIME).await;
        self.announce("Writes work again. On a real cluster, press 4 and open SPACE to find the prefix that is growing.")?;
        tokio::time::sleep(READING_TIME).await;
        Ok(())
    }

    async fn lose_quorum(&self, env: &mut Environment) -> Result<()> {
        self.announce("Finally, a disaster: two members are about to be lost with their disks. Press 1 to watch.")?;
        tokio::time::sleep(READING_TIME).await;
        let survivor = disaster::lose_followers(&mut env.cluster).await?;
        self.announce(&format!("Only {} is left, and writes fail. When the dashboard offers it, press R to recover with the real wizard.", survivor.name))?;
        while disaster::check_recovered(survivor).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.announce("Recovered: writes work again. End of the tour. Press ? for help, : for commands, or q to quit the demo.")
    }
}

async fn has_alarm(client: &Client) -> Result<bool> {
    Ok(!client.maintenance().alarm_list().await?.alarms.is_empty())
}

/// Follows the NOSPACE runbook.
async fn free_space(client: &Client) -> Result<()> {
    let revision = delete_prefix(client, FILLER).await?;
    client.kv().compact(CompactionRequest { revision, physical: true }).await?;
    for endpoint in client.endpoints() {
        client.at(&endpoint)?.maintenance().defragment().await?;
    }
    let alarm = AlarmMember { member_id: 0, alarm: AlarmType::Nospace as i32 };
    client.maintenance().alarm_disarm(alarm).await?;
    Ok(())
}
