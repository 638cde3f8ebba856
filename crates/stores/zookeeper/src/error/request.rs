//! The ways in which a request fails.

/// An error code of the server, or the reason why there was no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("the message is too large")]
    TooLarge,
    #[error("the server does not know the request")]
    Unimplemented,
    #[error("the server rejected a path or another argument")]
    BadArguments,
    #[error("the node does not exist")]
    NoNode,
    #[error("the node's ACL forbids the request")]
    NoAuth,
    #[error("the node has another version")]
    BadVersion,
    #[error("the parent node is ephemeral")]
    EphemeralParent,
    #[error("the node already exists")]
    NodeExists,
    #[error("the node has children")]
    NotEmpty,
    #[error("the session has expired")]
    SessionExpired,
    #[error("the ACL is invalid")]
    InvalidAcl,
    #[error("authentication failed")]
    AuthFailed,
    #[error("another server has the session")]
    SessionMoved,
    #[error("the server is read-only")]
    ReadOnly,
    #[error("a quota is exceeded")]
    QuotaExceeded,
    #[error("the request was throttled")]
    Throttled,
    #[error("ZooKeeper error {0}")]
    Other(i32),
    #[error("no server accepted the connection")]
    NoHosts,
    #[error("the connection was lost")]
    ConnectionLoss,
    #[error("the server does not respond")]
    Silent,
    #[error("the servers have lost transactions that this client has seen")]
    Rebuilt,
    #[error("the client is closed")]
    ClientClosed,
    #[error("the server's response is malformed")]
    Malformed,
}

impl Error {
    /// Converts a result code of the protocol.
    pub(crate) fn check(code: i32) -> Result<(), Self> {
        Err(match code {
            0 => return Ok(()),
            -5 => Self::TooLarge,
            -6 => Self::Unimplemented,
            -8 => Self::BadArguments,
            -101 => Self::NoNode,
            -102 => Self::NoAuth,
            -103 => Self::BadVersion,
            -108 => Self::EphemeralParent,
            -110 => Self::NodeExists,
            -111 => Self::NotEmpty,
            -112 => Self::SessionExpired,
            -114 => Self::InvalidAcl,
            -115 | -124 => Self::AuthFailed,
            -118 => Self::SessionMoved,
            -119 => Self::ReadOnly,
            -125 => Self::QuotaExceeded,
            -127 => Self::Throttled,
            other => Self::Other(other),
        })
    }

    /// Returns whether this ends a session that has a connection.
    pub(crate) fn ends_session(self) -> bool {
        matches!(self, Self::SessionExpired | Self::AuthFailed | Self::ClientClosed)
    }
}
