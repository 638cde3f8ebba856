//! Fencing for data in Redis and compatible servers.

/// A Lua script that checks a token and then runs one command. Use it for reads as well as writes.
///
/// | Argument | Value |
/// |---|---|
/// | `KEYS[1]` | the fence key, from [`fence_key`] |
/// | `KEYS[2]` | the key that the command operates on |
/// | `ARGV[1]` | the token |
/// | `ARGV[2]` | the command, such as `SET` |
/// | `ARGV[3]` .. | the command's arguments after the key |
///
/// It returns the command's response. For a stale token, it does nothing and returns an error that starts
/// with [`STALE_TOKEN`].
///
/// ```no_run
/// # async fn pay(db: &mut redis::aio::MultiplexedConnection, lease: leasehold_core::Token) -> redis::RedisResult<()> {
/// use leasehold_fence::redis::{SCRIPT, fence_key};
///
/// let fenced = redis::Script::new(SCRIPT);
/// let mut call = fenced.key(fence_key("payment:17"));
/// let () = call.key("payment:17").arg(lease.get()).arg("SET").arg("paid").invoke_async(db).await?;
/// # Ok(()) }
/// ```
pub const SCRIPT: &str = include_str!("redis.lua");

/// The error code for a stale token. A newer holder has used the resource, so the caller must stop.
pub const STALE_TOKEN: &str = "STALETOKEN";

/// Returns the key that stores a lock's highest token.
///
/// In Redis Cluster, it maps to the same slot as a key named after the lock, and as any key whose hash tag is
/// the lock's name or the lock's own hash tag.
///
/// ```
/// use leasehold_fence::redis::fence_key;
///
/// assert_eq!(fence_key("payment:17"), "leasehold:fence:{payment:17}"); // payment:17, {payment:17}:log ..
/// assert_eq!(fence_key("{shop}:17"), "leasehold:fence:{shop}{shop}:17"); // {shop}:17, {shop}:log ..
/// ```
#[must_use]
pub fn fence_key(name: &str) -> String {
    let tag = name.split_once('{').and_then(|(_, rest)| rest.split_once('}')).map(|(tag, _)| tag);
    match tag.filter(|tag| !tag.is_empty()) {
        Some(tag) => format!("leasehold:fence:{{{tag}}}{name}"),
        None if !name.contains('}') => format!("leasehold:fence:{{{name}}}"),
        // This name cannot be used as a hash tag. A cluster rejects the call, but any other Redis accepts it.
        None => format!("leasehold:fence:{name}"),
    }
}
