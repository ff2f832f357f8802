//! `cluster-health`: checks every member at its advertised URLs.

use crate::terminal::{print_line, print_text};
use crate::v2::client::{Client, Member};
use crate::v2::error::{Failure, Outcome, exit};
use crate::v2::interrupt::until_interrupted;
use crate::v2::session::Session;
use std::time::Duration;

/// Interval between checks with `--forever`.
const PAUSE: Duration = Duration::from_secs(10);

pub async fn run(session: &Session) -> Outcome {
    let mut client = session.client_as_given().await?;
    let members = client.members().await.map_err(|error| {
        print_line("cluster may be unhealthy: failed to list members");
        Failure::of_request(exit::SERVER, &error)
    })?;
    if !session.args.is_on("forever") {
        return match check_all(&mut client, &members).await {
            true => Ok(()),
            false => Err(Failure::new(exit::UNHEALTHY, "")),
        };
    }
    let watch = async {
        loop {
            check_all(&mut client, &members).await;
            print_text("\nnext check after 10 second...\n\n");
            tokio::time::sleep(PAUSE).await;
        }
    };
    until_interrupted(watch).await
}

/// Prints the health of each member and of the cluster. Returns whether all are healthy.
async fn check_all(client: &mut Client, members: &[Member]) -> bool {
    let mut healthy = 0;
    for member in members {
        healthy += usize::from(check_member(client, member).await);
    }
    print_line(match healthy {
        healthy if healthy == members.len() => "cluster is healthy",
        0 => "cluster is unavailable",
        _ => "cluster is degraded",
    });
    healthy == members.len()
}

/// Prints the member's health, from the first of its URLs that responds. Returns whether it is healthy.
async fn check_member(client: &mut Client, member: &Member) -> bool {
    let id = &member.id;
    if member.client_urls.is_empty() {
        print_line(format!("member {id} is unreachable: no available published client urls"));
        return false;
    }
    for url in &member.client_urls {
        match client.health(url).await {
            Ok(true) => {
                print_line(format!("member {id} is healthy: got healthy result from {url}"));
                return true;
            }
            Ok(false) => {
                print_line(format!("member {id} is unhealthy: got unhealthy result from {url}"));
                return false;
            }
            Err(error) => {
                print_line(format!("failed to check the health of member {id} on {url}: {error}"));
            }
        }
    }
    let urls = member.client_urls.join(" ");
    print_line(format!("member {id} is unreachable: [{urls}] are all unreachable"));
    false
}
