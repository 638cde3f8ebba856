//! The metadata, ACL and kind of a node.

use std::ops::{BitAnd, BitOr};

use crate::conn::protocol::wire::{Reader, Writer, op};
use crate::error::Error;

/// The metadata of a node. Times are the leader's, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stat {
    /// The transaction that created the node.
    pub(crate) czxid: i64,
    /// The transaction that last wrote its data.
    pub(crate) mzxid: i64,
    pub(crate) ctime: i64,
    pub(crate) mtime: i64,
    /// The numbers of changes to its data, children and ACL.
    pub(crate) version: i32,
    pub(crate) cversion: i32,
    pub(crate) aversion: i32,
    /// The session of an ephemeral node, or zero.
    pub(crate) ephemeral_owner: i64,
    pub(crate) data_length: i32,
    pub(crate) num_children: i32,
    /// The transaction that last created or deleted a child.
    pub(crate) pzxid: i64,
}

impl Stat {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self {
            czxid: reader.long()?,
            mzxid: reader.long()?,
            ctime: reader.long()?,
            mtime: reader.long()?,
            version: reader.int()?,
            cversion: reader.int()?,
            aversion: reader.int()?,
            ephemeral_owner: reader.long()?,
            data_length: reader.int()?,
            num_children: reader.int()?,
            pzxid: reader.long()?,
        })
    }

    pub(super) fn read_with_data(reader: &mut Reader<'_>) -> Result<(Vec<u8>, Self), Error> {
        Ok((reader.bytes()?.to_vec(), Self::read(reader)?))
    }
}

/// A set of operations on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permission(i32);

impl Permission {
    pub(crate) const NONE: Self = Self(0);
    pub(crate) const READ: Self = Self(1);
    pub(crate) const WRITE: Self = Self(2);
    pub(crate) const CREATE: Self = Self(4);
    pub(crate) const ALL: Self = Self(31);
}

impl BitOr for Permission {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Permission {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// One entry of an ACL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Acl {
    pub(crate) permission: Permission,
    pub(crate) scheme: String,
    pub(crate) id: String,
}

impl Acl {
    pub(crate) fn anyone(permission: Permission) -> Self {
        Self { permission, scheme: "world".to_owned(), id: "anyone".to_owned() }
    }

    /// Returns the entry that gives all permissions to the login that creates the node.
    pub(crate) fn creator() -> Self {
        Self { permission: Permission::ALL, scheme: "auth".to_owned(), id: String::new() }
    }

    pub(crate) fn is_for_anyone(&self) -> bool {
        self.scheme == "world" && self.id == "anyone"
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self { permission: Permission(reader.int()?), scheme: reader.text()?, id: reader.text()? })
    }
}

/// The kind of a node, with its number in the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CreateMode {
    Persistent = 0,
    Ephemeral = 1,
    PersistentSequential = 2,
    EphemeralSequential = 3,
    Container = 4,
}

impl CreateMode {
    pub(crate) fn with_acls(self, acls: &[Acl]) -> CreateOptions<'_> {
        CreateOptions { mode: self, acls }
    }
}

/// The kind and ACL of a new node.
#[derive(Debug)]
pub(crate) struct CreateOptions<'a> {
    mode: CreateMode,
    acls: &'a [Acl],
}

impl CreateOptions<'_> {
    /// Returns the operation code and body of the request that creates the node.
    pub(super) fn request(&self, path: &str, data: &[u8]) -> (i32, Writer) {
        let mut body = Writer::default().bytes(path).bytes(data).count(self.acls.len());
        for acl in self.acls {
            body = body.int(acl.permission.0).bytes(&acl.scheme).bytes(&acl.id);
        }
        let op = if self.mode == CreateMode::Container { op::CREATE_CONTAINER } else { op::CREATE };
        (op, body.int(self.mode as i32))
    }
}
