//! The names that a listing has yet to examine.

use std::collections::{BTreeMap, btree_map};

use leasehold_core::LockName;
use leasehold_core::store_support::is_listed;

use crate::conn::Session;
use crate::error::Result;
use crate::schema::paths::{Paths, lock_name};

/// The locks that have a directory or a cooldown node. They may be free.
#[derive(Debug)]
pub(crate) struct Candidates {
    /// The names in order, each with whether it had a cooldown node.
    pub(crate) names: btree_map::IntoIter<LockName, bool>,
    /// The scan saw every change up to this zxid.
    pub(crate) zxid: i64,
}

impl Candidates {
    /// Reads all matching names, because children are unordered.
    pub(crate) async fn scan(
        session: &Session,
        paths: &Paths,
        prefix: &str,
        after: Option<&LockName>,
    ) -> Result<Self> {
        let zxid = session.stat(paths.root()).await?.map_or(0, |stat| stat.pzxid);
        let mut names = BTreeMap::new();
        for (directory, in_cooldown) in
            [(paths.root(), false), (&paths.cooldowns(), true), (&paths.all_deferred_cooldowns(), true)]
        {
            let found = session.directory(directory).await?.into_iter().filter_map(|node| lock_name(&node));
            names.extend(found.filter(|name| is_listed(name, prefix, after)).map(|name| (name, in_cooldown)));
        }
        Ok(Self { names: names.into_iter(), zxid })
    }
}
