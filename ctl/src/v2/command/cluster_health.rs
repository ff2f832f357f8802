//! `cluster-health`: checks every member at its advertised URLs.

use quorate_context::{Error, Ui};

use crate::v2::client::{Client, Member};
use crate::v2::error::{Outcome, exit};
use crate::v2::interrupt::until_interrupted;
use crate::v2::session::Session;
use std::time::Duration;

/// Interval between checks with `--forever`.
const PAUSE: Duration = Duration::from_secs(10);

pub async fn run(session: &Session) -> Outcome {
    let ui = &session.ui;
    let mut client = session.client_as_given().await?;
    let members = client.members().await.map_err(|error| {
        ui.print("cluster may be unhealthy: failed to list members");
        error.report(exit::SERVER)
    })?;
    if !session.args.is_on("forever") {
        let is_healthy = check_all(ui, &mut client, &members).await;
        return if is_healthy { Ok(()) } else { Err(Error::silent(exit::UNHEALTHY)) };
    }
    let watch = async {
        loop {
            check_all(ui, &mut client, &members).await;
            ui.write("\nnext check after 10 second...\n\n");
            tokio::time::sleep(PAUSE).await;
        }
    };
    until_interrupted(watch).await
}

/// Prints the health of each member and of the cluster. Returns whether all are healthy.
async fn check_all(ui: &Ui, client: &mut Client, members: &[Member]) -> bool {
    let mut healthy = 0;
    for member in members {
        healthy += usize::from(check_member(ui, client, member).await);
    }
    ui.print(match healthy {
        healthy if healthy == members.len() => "cluster is healthy",
        0 => "cluster is unavailable",
        _ => "cluster is degraded",
    });
    healthy == members.len()
}

/// Prints the member's health, from the first of its URLs that responds. Returns whether it is healthy.
async fn check_member(ui: &Ui, client: &mut Client, member: &Member) -> bool {
    let id = &member.id;
    if member.client_urls.is_empty() {
        ui.print(format!("member {id} is unreachable: no available published client urls"));
        return false;
    }
    for url in &member.client_urls {
        match client.health(url).await {
            Ok(true) => {
                ui.print(format!("member {id} is healthy: got healthy result from {url}"));
                return true;
            }
            Ok(false) => {
                ui.print(format!("member {id} is unhealthy: got unhealthy result from {url}"));
                return false;
            }
            Err(error) => {
                ui.print(format!("failed to check the health of member {id} on {url}: {error}"));
            }
        }
    }
    let urls = member.client_urls.join(" ");
    ui.print(format!("member {id} is unreachable: [{urls}] are all unreachable"));
    false
}
