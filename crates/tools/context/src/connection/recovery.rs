//! What a named cluster means to `recover` and `rejoin`, which always work on this host's member.

use super::choice::Connection;
use super::chosen::{at_default, resolve};
use super::error::{ConnectionError, Result};
use super::flags::ConnectionFlags;
use super::sources::Origin;
use super::target::{Target, members_urls};

impl Connection {
    /// For a command that acts on this host's member, and on no cluster that is named.
    pub async fn require_this_host(&self) -> Result<()> {
        let origin = self.sources.origin();
        if origin == Origin::Host || self.sources.flags.is_local() {
            return Ok(());
        }
        // The service's login and TLS files are for this host's cluster, and this may be another.
        let named = match resolve(origin, self.merge(None)).await {
            Ok(named) => named,
            Err(error) if origin.is_typed() => return Err(error),
            Err(_) => return Ok(()),
        };
        if named.is_at(&members_urls().await.concat()) {
            return Ok(());
        }
        // In an outage nothing responds, and a variable of the shell must not stand in the way.
        let mut is_other = origin.is_typed();
        if let Ok(target) = Target::local().await {
            let own = at_default(ConnectionFlags::default(), target);
            if let Ok((named, own)) = tokio::try_join!(named.cluster_id(), own.cluster_id()) {
                is_other = named != own;
            }
        }
        if is_other {
            Err(ConnectionError::NotThisHost { named: named.describe() })
        } else {
            Ok(())
        }
    }

    /// The members that `rejoin` should ask, if a flag or a profile names any. A variable that was left in the shell must not
    /// make an emptied host join another cluster, and `--local` names the member that joins.
    pub async fn members_to_join(&self) -> Result<Vec<String>> {
        if !self.sources.origin().is_typed() || self.flags().is_local() {
            return Ok(Vec::new());
        }
        Ok(self.resolve_named().await?.endpoints)
    }
}
