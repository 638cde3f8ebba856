//! The ACLs of new nodes, and the directories that all logins under one root have in common.

use leasehold_core::StoreErrorKind;

use crate::conn::Session;
use crate::conn::protocol::{Acl, CreateMode, Error, Permission, Stat};
use crate::error::{Failure, Result};
use crate::schema::paths::parent;

/// How often a node is created again because its container was missing. The servers delete empty ones at any time.
const MAX_ATTEMPTS: usize = 8;

impl Session {
    /// Returns the ACL of this session's nodes.
    pub(crate) fn acls(&self) -> &[Acl] {
        &self.acls
    }

    /// Gives this session's nodes the ACL of the root, if it exists.
    pub(super) async fn inherit_root_acl(&mut self) -> Result<()> {
        let root = self.root_acl().await?;
        if root.iter().any(is_masked) {
            let message = format!("acl=root needs the admin permission on {}, to read its ACL", self.root);
            return Err(Failure::new(StoreErrorKind::Denied, message).help("grant this login cdrwa there"));
        }
        if !root.is_empty() {
            self.acls = root;
        }
        Ok(())
    }

    /// Creates a node that is not specific to one lock, and its parents, unless they exist.
    ///
    /// Its creator must not shut out the other logins, so it gets the ACL of the root. If the root is open to
    /// anyone, the node is too, but only for the operations in `anyone`.
    pub(crate) async fn ensure_common(&self, path: &str, anyone: Permission) -> Result<()> {
        let (open, named): (Vec<_>, Vec<_>) =
            self.root_acl().await?.into_iter().partition(Acl::is_for_anyone);
        let mut acls = self.acls.clone();
        acls.extend(named.into_iter().filter(|acl| !is_masked(acl)));
        self.call(self.client.mkdir(parent(path), &CreateMode::Persistent.with_acls(&acls))).await?;
        let allowed = open.iter().map(|acl| acl.permission & anyone).filter(|may| *may != Permission::NONE);
        acls.extend(allowed.map(Acl::anyone));
        self.call(self.client.mkdir(path, &CreateMode::Persistent.with_acls(&acls))).await
    }

    /// Creates one lock's directory within a [common](Self::ensure_common) one. The servers delete it once its
    /// last child is gone.
    pub(crate) async fn ensure_container(&self, path: &str, anyone: Permission) -> Result<()> {
        let container = CreateMode::Container.with_acls(self.acls());
        if self.call(self.client.check_stat(parent(path))).await?.is_none() {
            self.ensure_common(parent(path), anyone).await?;
        }
        self.call(self.client.mkdir(path, &container)).await
    }

    /// Creates a node in a [container](Self::ensure_container), and returns ZooKeeper's result. A container that
    /// `may_be_missing` is created in the same round trip.
    pub(crate) async fn create_in_container(
        &self,
        (path, data, mode): (&str, &[u8], CreateMode),
        anyone: Permission,
        mut may_be_missing: bool,
    ) -> Result<Result<(Stat, i64), Error>> {
        for _ in 0..MAX_ATTEMPTS {
            if may_be_missing {
                // The next request shows whether this has succeeded.
                drop(self.client.create(parent(path), b"", &CreateMode::Container.with_acls(&self.acls)));
            }
            match self.try_call(self.client.create(path, data, &mode.with_acls(&self.acls))).await? {
                Err(Error::NoNode) if may_be_missing => self.ensure_container(parent(path), anyone).await?,
                Err(Error::NoNode) => may_be_missing = true,
                created => return Ok(created),
            }
        }
        Ok(Err(Error::NoNode))
    }

    /// Returns no entries if the root does not exist or its ACL may not be read.
    async fn root_acl(&self) -> Result<Vec<Acl>> {
        match self.try_call(self.client.get_acl(&self.root)).await? {
            Ok(acls) => Ok(acls),
            Err(Error::NoNode | Error::NoAuth) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }
}

/// A server hides password hashes from a client without the admin permission.
fn is_masked(acl: &Acl) -> bool {
    acl.scheme == "digest" && acl.id.ends_with(":x")
}
