//! Node names. Each lock has a directory of sequential nodes, named as in the standard lock recipes.

use leasehold_core::{ClaimId, LockMode, LockName, MarkerKind, fault};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters to escape in a lock name. The most important is `/`, which would nest one lock inside
/// another.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b':');
/// The directory for everything other than queues. It cannot collide with an escaped lock name.
const OURS: &str = "%lh";
/// Curator's prefix for protected nodes, which can be found again after a lost response.
const PROTECTED: &str = "_c_";
/// The text that most recipes put before the sequence number of a mutex node.
const LOCK: &str = "-lock-";
/// Precedes the random suffix of a node that was moved to another session.
const MOVED: &str = "-m";
/// The number of digits in a sequence number.
const DIGITS: usize = 10;
/// The markers of read-lock nodes in Curator and kazoo.
const READERS: [&str; 2] = ["-__READ__", "__rlock__"];
/// The maximum queue length. A server sends the whole queue in one response, which is limited to 1 MB by
/// default. This many names fill about half of that.
pub(crate) const LONGEST_LINE: usize = 8_000;
/// The highest accepted sequence number. Sequence numbers are signed 32-bit integers, and restart when an
/// empty directory is removed.
const LAST_NUMBER: i32 = i32::MAX - 1_000_000;

/// The node paths of one store.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    /// The root path without a trailing slash, so it is empty for `/`.
    root: String,
}

impl Paths {
    pub(crate) fn new(root: &str) -> Self {
        Self { root: root.trim_end_matches('/').to_owned() }
    }

    /// Returns the directory that contains all queues.
    pub(crate) fn root(&self) -> &str {
        if self.root.is_empty() { "/" } else { &self.root }
    }

    /// Returns the directory of a lock's queue.
    pub(crate) fn line(&self, name: &LockName) -> String {
        format!("{}/{}", self.root, escape(name.as_str()))
    }

    /// Returns the node that is written to read the server's time.
    pub(crate) fn clock(&self) -> String {
        self.ours("clock")
    }

    /// Returns the directory of all cooldown nodes.
    pub(crate) fn shuts(&self) -> String {
        self.ours("shut")
    }

    pub(crate) fn shut(&self, name: &LockName) -> String {
        format!("{}/{}", self.shuts(), escape(name.as_str()))
    }

    /// Returns the directory of all deferred cooldowns, which has a subdirectory per lock and a node per
    /// claim.
    pub(crate) fn all_afters(&self) -> String {
        self.ours("after")
    }

    pub(crate) fn afters(&self, name: &LockName) -> String {
        format!("{}/{}", self.all_afters(), escape(name.as_str()))
    }

    pub(crate) fn after(&self, name: &LockName, id: ClaimId) -> String {
        format!("{}/{}", self.afters(name), guid(id))
    }

    /// Returns the directory of tombstones, which record ids that were released by a client that did not know
    /// them.
    pub(crate) fn spents(&self) -> String {
        self.ours("spent")
    }

    pub(crate) fn spent(&self, id: ClaimId) -> String {
        format!("{}/{}", self.spents(), guid(id))
    }

    /// Returns the directory of a lock's markers of one kind.
    pub(crate) fn marks(&self, kind: MarkerKind, name: &LockName) -> String {
        format!("{}/{}", self.ours(&format!("mark/{}", kind.word())), escape(name.as_str()))
    }

    pub(crate) fn mark(&self, kind: MarkerKind, name: &LockName, key: &str) -> String {
        // The `k` prefix is needed because a key may be empty but a node name may not.
        format!("{}/k{}", self.marks(kind, name), escape(key))
    }

    /// Returns the directory of all history records, which has a subdirectory per lock.
    pub(crate) fn all_records(&self) -> String {
        self.ours("record")
    }

    pub(crate) fn records(&self, name: &LockName) -> String {
        format!("{}/{}", self.all_records(), escape(name.as_str()))
    }

    fn ours(&self, what: &str) -> String {
        format!("{}/{OURS}/{what}", self.root)
    }
}

/// Returns the parent path of a node.
pub(crate) fn parent(path: &str) -> &str {
    path.rfind('/').map_or("/", |at| if at == 0 { "/" } else { &path[..at] })
}

pub(crate) fn escape(text: &str) -> String {
    // These names are reserved in ZooKeeper paths.
    if matches!(text, "." | ".." | "zookeeper") {
        let (first, rest) = text.split_at(1);
        return format!("%{:02X}{rest}", first.as_bytes()[0]);
    }
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Returns the lock name of a queue directory.
pub(crate) fn name_of(directory: &str) -> Option<LockName> {
    if directory.starts_with(OURS) {
        return None;
    }
    let name = LockName::parse(&percent_decode_str(directory).decode_utf8().ok()?).ok()?;
    // Reject third-party nodes whose names are not in canonical escaped form.
    (escape(name.as_str()) == directory).then_some(name)
}

/// Formats a claim id as a UUID, as Curator does.
pub(crate) fn guid(id: ClaimId) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(id.to_bytes()));
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// Parses a claim id. Accepts only the canonical form, because nodes are matched to claims by comparing text.
pub(crate) fn id_of(text: &str) -> Option<ClaimId> {
    let id = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    Some(ClaimId::from_bytes(id.to_be_bytes())).filter(|id| guid(*id) == text)
}

/// Returns the name of a claim's node without the sequence number.
pub(crate) fn stem(id: ClaimId, share: LockMode) -> String {
    let how = match share {
        LockMode::EXCLUSIVE => String::new(),
        LockMode::SHARED => "-s".to_owned(),
        share => format!("-{}.{}", share.take(), share.of()),
    };
    format!("{PROTECTED}{}{how}{LOCK}", guid(id))
}

/// Returns the path for a node that moves to another session. It keeps its sequence number but gets a new
/// name, so that the previous owner does not mistake it for its own node.
pub(crate) fn moved(path: &str) -> Option<String> {
    let (directory, node) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let (before, number) = node.split_at(node.rfind(LOCK)?);
    let before = before.split(MOVED).next()?;
    Some(format!("{directory}{before}{MOVED}{:08x}{number}", fastrand::u32(..)))
}

/// One node in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) node: String,
    pub(crate) number: i32,
    /// The lock mode. Third-party nodes are exclusive, unless they are marked as readers.
    pub(crate) share: LockMode,
}

/// The error for a queue whose sequence numbers have overflowed or are about to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NumbersUsedUp;

impl Member {
    /// Parses a node name. Returns `None` if it is not a queue entry.
    pub(crate) fn parse(node: &str) -> Result<Option<Self>, NumbersUsedUp> {
        let digits = node.bytes().rev().take_while(u8::is_ascii_digit).count();
        if digits != DIGITS {
            return Ok(None);
        }
        let (before, number) = node.split_at(node.len() - DIGITS);
        // An overflowed sequence number has a minus sign.
        if before.ends_with("--") || before.ends_with("__-") {
            return Err(NumbersUsedUp);
        }
        let number = number.parse().map_err(|_| NumbersUsedUp)?;
        if number > LAST_NUMBER {
            return Err(NumbersUsedUp);
        }
        let reads = READERS.iter().any(|mark| before.ends_with(mark));
        let share = if reads || (fault!("zookeeper_takes_writers_for_readers") && before.ends_with("__")) {
            LockMode::SHARED
        } else {
            share_of(before).unwrap_or(LockMode::EXCLUSIVE)
        };
        Ok(Some(Self { node: node.to_owned(), number, share }))
    }

    /// Returns whether this node belongs to claim `id`.
    pub(crate) fn is(&self, id: ClaimId) -> bool {
        is_of(&self.node, id)
    }

    /// Returns the id in the node's name, if there is one. Third-party nodes can have such ids too.
    pub(crate) fn id(&self) -> Option<ClaimId> {
        id_of(self.node.strip_prefix(PROTECTED)?.get(..36)?)
    }
}

/// Returns whether a node name belongs to claim `id`.
pub(crate) fn is_of(node: &str, id: ClaimId) -> bool {
    node.strip_prefix(PROTECTED).is_some_and(|rest| rest.starts_with(&guid(id)))
}

/// Parses the lock mode from a node name written by [`stem`].
fn share_of(stem: &str) -> Option<LockMode> {
    let how = stem.strip_prefix(PROTECTED)?.get(36..)?.strip_suffix(LOCK)?;
    let how = how.split(MOVED).next()?;
    match how.strip_prefix('-') {
        Some("s") => Some(LockMode::SHARED),
        Some(how) => {
            let (take, of) = how.split_once('.')?;
            LockMode::from_parts(take.parse().ok()?, of.parse().ok()?).ok()
        }
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> LockName {
        LockName::parse(text).unwrap()
    }

    #[test]
    fn a_plain_name_is_its_own_directory_and_nothing_nests() {
        let paths = Paths::new("/locks");
        assert_eq!(paths.line(&name("order:10017")), "/locks/order:10017");
        assert_eq!(paths.line(&name("a/b")), "/locks/a%2Fb");
        assert_eq!(Paths::new("/").line(&name("a")), "/a");
        assert_eq!(Paths::new("/").root(), "/");
        assert_eq!(parent("/locks/a"), "/locks");
    }

    #[test]
    fn names_come_back_and_no_two_are_one() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "a/b", "a%2Fb", ".", "..", "...", "zookeeper", "%lh", "é", "A", " ", "x:y"] {
            let directory = escape(text);
            assert_eq!(name_of(&directory), Some(name(text)), "{text}");
            assert!(!directory.contains('/') && directory != "." && directory != "..");
            assert!(seen.insert(directory));
        }
        assert_eq!(name_of("%lh"), None);
        assert_eq!(name_of("a b"), None);
    }

    #[test]
    fn nodes_of_ours_and_of_others_are_read() {
        let id = ClaimId::from_bytes([0xab; 16]);
        for share in [LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::permits(2, 5).unwrap()] {
            let node = format!("{}{:010}", stem(id, share), 7);
            let member = Member::parse(&node).unwrap().unwrap();
            assert_eq!((member.number, member.share, member.id()), (7, share, Some(id)), "{node}");
            assert!(member.is(id) && !member.is(ClaimId::from_bytes([1; 16])));
            let mut node = node;
            for _ in 0..2 {
                let next = moved(&node).unwrap();
                assert!(next != node && next.len() <= node.len() + 10);
                let goes_on = Member::parse(&next).unwrap().unwrap();
                assert_eq!((goes_on.number, goes_on.share, goes_on.id()), (7, share, Some(id)), "{next}");
                node = next;
            }
        }
        let share = |node: &str| Member::parse(node).unwrap().map(|member| member.share);
        assert_eq!(share("_c_0f-lock-0000000001"), Some(LockMode::EXCLUSIVE));
        assert_eq!(share("0a1b__lock__0000000003"), Some(LockMode::EXCLUSIVE));
        assert_eq!(share("0a1b__rlock__0000000003"), Some(LockMode::SHARED));
        assert_eq!(share("_c_8f-__READ__0000000003"), Some(LockMode::SHARED));
        assert_eq!(share("lock-0000000003"), Some(LockMode::EXCLUSIVE));
        // Third-party directories and semaphore nodes are not queue entries.
        assert_eq!(share("leases"), None);
        assert_eq!(share("b"), None);
    }

    #[test]
    fn a_line_whose_numbers_are_used_up_is_refused() {
        assert!(Member::parse("_c_0f-lock--2147483648").is_err());
        assert!(Member::parse("0a1b__lock__-2147483648").is_err());
        assert!(Member::parse("_c_0f-lock-2147483647").is_err());
    }
}
