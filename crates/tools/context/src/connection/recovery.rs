//! What a named cluster means to `recover` and `rejoin`, which always work on this host's member.

use quorate_client::Config;
use quorate_cluster::connection::includes;

use super::choice::Connection;
use super::chosen::{at_default, resolve};
use super::error::{ConnectionError, Result};
use super::flags::ConnectionFlags;
use super::identity::cluster_id;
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
        let local = members_urls().await.concat();
        if named.urls().iter().any(|url| includes(&local, url)) {
            return Ok(());
        }
        let own = match Target::local().await {
            Ok(target) => at_default(ConnectionFlags::default(), target).lenient_config(),
            Err(_) => Config::new([""; 0]),
        };
        let named_config = named.lenient_config();
        // In an outage nothing responds, and a variable of the shell must not stand in the way.
        let ids = tokio::try_join!(cluster_id(&named_config), cluster_id(&own));
        let is_other = ids.map_or(origin.is_typed(), |(named, own)| named != own);
        if is_other {
            Err(ConnectionError::NotThisHost { named: named.describe() })
        } else {
            Ok(())
        }
    }

    /// The members that `rejoin` should ask, if the user has named any. A variable may be stale, or name only the member that
    /// is being replaced, so it counts only if another member responds there.
    pub async fn members_to_join(&self) -> Result<Vec<String>> {
        // `--local` names the member that joins, and not those that it asks.
        if self.flags().is_local() {
            return Ok(Vec::new());
        }
        match self.sources.origin() {
            Origin::Flags | Origin::Profile => Ok(self.resolve_named().await?.endpoints),
            Origin::BackupSettings | Origin::EtcdctlVariables => {
                let Ok(named) = self.resolve_named().await else { return Ok(Vec::new()) };
                let local = members_urls().await.concat();
                let mut config = named.lenient_config();
                config.endpoints.retain(|url| !includes(&local, url));
                Ok(cluster_id(&config).await.map(|_| config.endpoints).unwrap_or_default())
            }
            Origin::Service | Origin::Host => Ok(Vec::new()),
        }
    }
}
