//! Tells what the application's own SQL does: whether it writes, locks, or begins or ends a transaction.
//!
//! Only the text is read, so a function or procedure may do more than this module can tell.

use super::database::Dialect;
use super::tokens::{Token, Tokens};

/// What one statement does.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Effect {
    Read,
    /// `FOR SHARE`.
    SharedLock,
    /// `FOR UPDATE`.
    ExclusiveLock,
    Write,
    /// `SET`, `SHOW` or `PRAGMA`.
    Setting,
    /// `SET TRANSACTION`.
    TransactionSetting,
    /// MySQL's `USE`.
    Use,
    /// A plain statement has no options, such as an isolation level or `AND CHAIN`.
    Begin {
        is_plain: bool,
    },
    Commit {
        is_plain: bool,
    },
    Rollback {
        is_plain: bool,
    },
    PrepareTransaction,
    Savepoint(SavepointUse),
    ReleaseSavepoint,
    /// Any other statement, such as DDL or `CALL`.
    Unknown,
}

/// What a statement does with the savepoint of this name. The name is in lower case, and has no quotes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SavepointUse {
    /// `SAVEPOINT`.
    Set(String),
    /// `ROLLBACK TO`.
    RollBackTo(String),
}

/// How SQL begins or ends a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Control {
    /// A plain `BEGIN` by itself.
    Begin,
    /// A plain `COMMIT` by itself.
    Commit,
    /// A plain `ROLLBACK` by itself.
    Rollback,
    /// Any other way, such as a `BEGIN` with an isolation level, or a `COMMIT` among several statements.
    Other,
}

/// The statements that stand in for those of a transaction that the work begins itself, as an ORM does. They act on a
/// savepoint, so that transaction commits only with the work. Nothing can stand in for [`Control::Other`].
#[derive(Debug)]
pub struct InnerTransaction {
    /// For [`Control::Begin`].
    pub begin: String,
    /// For [`Control::Commit`].
    pub commit: String,
    /// For [`Control::Rollback`].
    pub rollback: String,
}

impl InnerTransaction {
    /// The number must differ from that of every other inner transaction in the same real one.
    #[must_use]
    pub fn new(number: u64) -> Self {
        let begin = format!("SAVEPOINT leasehold_inner_{number}");
        Self { commit: format!("RELEASE {begin}"), rollback: format!("ROLLBACK TO {begin}"), begin }
    }
}

/// What the statements in a text do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effects {
    each: Vec<Effect>,
    commits_implicitly: bool,
}

impl Effects {
    /// Reads any text, in a time that is linear in its length.
    #[must_use]
    pub fn of(sql: &str, dialect: Dialect) -> Self {
        // Most texts are one statement, and the first word of most decides. The rest of a long `INSERT` is then not parsed.
        let may_have_several = sql.contains(';');
        let mut tokens = Tokens::new(sql, dialect);
        let mut effects = Vec::new();
        let mut commits_implicitly = false;
        let mut body = Body::None;
        while let Some(first) = tokens.find(|token| !matches!(token, Token::Sign(b';' | b'('))) {
            if dialect == Dialect::MySql && body != Body::ToEndOfText {
                commits_implicitly |= is_committed_by_mysql(first, tokens.clone());
            }
            let mut rest = tokens.by_ref().take_while(|token| *token != Token::Sign(b';')).fuse();
            match (read_statement(first, &mut rest, dialect), body) {
                (Statement::Simple(effect), Body::None) => effects.push(effect),
                (Statement::Routine(opened), Body::None) => {
                    body = opened;
                    effects.push(Effect::Unknown);
                }
                (_, Body::ToEnd) if first.is(&["end"]) => body = Body::None,
                (Statement::Simple(Effect::Write), _) => effects.push(Effect::Write),
                (Statement::Simple(effect), Body::Running) if !first.is(&["begin", "end"]) => {
                    effects.push(effect)
                }
                _ => {}
            }
            if !may_have_several {
                break;
            }
            rest.for_each(drop);
        }
        Self { each: effects, commits_implicitly }
    }

    /// Returns whether MySQL commits the open transaction at a statement that does not say so, such as `TRUNCATE`.
    #[must_use]
    pub fn commits_implicitly(&self) -> bool {
        self.commits_implicitly
    }

    /// Returns whether a statement certainly changes rows.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.each.contains(&Effect::Write)
    }

    /// Returns whether a transaction that has run only this SQL has nothing to commit, and holds no lock or savepoint.
    #[must_use]
    pub fn leaves_nothing(&self) -> bool {
        use Effect::{Read, Setting, TransactionSetting, Use};
        self.each.iter().all(|effect| matches!(effect, Read | Setting | TransactionSetting | Use))
    }

    /// Returns whether every statement is a query that neither writes nor locks rows in order to change them.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        self.each.iter().all(|effect| matches!(effect, Effect::Read | Effect::SharedLock))
    }

    /// Returns whether a statement sets the isolation level or the access mode of one transaction.
    #[must_use]
    pub fn sets_transaction(&self) -> bool {
        self.each.contains(&Effect::TransactionSetting)
    }

    /// Returns whether a fence may run just before this SQL. A fence would make `SET TRANSACTION` fail, for example, and would
    /// itself fail before the `ROLLBACK` of a transaction that has had an error.
    #[must_use]
    pub fn may_follow_fence(&self) -> bool {
        !matches!(
            self.each.first(),
            Some(
                Effect::Setting
                    | Effect::TransactionSetting
                    | Effect::Begin { .. }
                    | Effect::Rollback { .. }
                    | Effect::Savepoint(SavepointUse::RollBackTo(_))
                    | Effect::ReleaseSavepoint
            )
        )
    }

    /// Returns whether a statement is a `COMMIT`, in any form.
    #[must_use]
    pub fn commits(&self) -> bool {
        self.each.iter().any(|effect| matches!(effect, Effect::Commit { .. }))
    }

    /// Returns how the SQL begins or ends a transaction, if it does.
    #[must_use]
    pub fn control(&self) -> Option<Control> {
        use Effect::{Begin, Commit, PrepareTransaction, Rollback};
        let is_control =
            |it: &Effect| matches!(it, Begin { .. } | Commit { .. } | Rollback { .. } | PrepareTransaction);
        match self.each.as_slice() {
            [Begin { is_plain: true }] => Some(Control::Begin),
            [Commit { is_plain: true }] => Some(Control::Commit),
            [Rollback { is_plain: true }] => Some(Control::Rollback),
            effects if effects.iter().any(is_control) => Some(Control::Other),
            _ => None,
        }
    }

    /// Returns the savepoints that the statements set or roll back to, in their order.
    pub fn savepoints(&self) -> impl Iterator<Item = &SavepointUse> {
        self.each.iter().filter_map(|effect| match effect {
            Effect::Savepoint(savepoint) => Some(savepoint),
            _ => None,
        })
    }
}

enum Statement {
    Simple(Effect),
    Routine(Body),
}

/// The body of a routine, which has semicolons, and its own `BEGIN` and `END`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Body {
    /// No body is open. One in quotes is a single token.
    None,
    /// It is only stored, and ends with the first statement that is an `END`.
    ToEnd,
    /// It is only stored, and its blocks can be nested. MySQL has committed at its `CREATE`, so its end does not matter.
    ToEndOfText,
    /// It runs at once. Only its `BEGIN` and `END` mean something else.
    Running,
}

/// Reads the rest of a statement that creates a routine, and returns the body that it leaves open.
fn read_routine<'a>(rest: &mut impl Iterator<Item = Token<'a>>, dialect: Dialect) -> Body {
    let opening = match dialect {
        Dialect::MySql => return Body::ToEndOfText,
        Dialect::Postgres => "atomic",
        Dialect::Sqlite => "begin",
    };
    let mut previous = None;
    while let Some(token) = rest.next() {
        if token.is(&[opening]) && (dialect == Dialect::Sqlite || is(previous, &["begin"])) {
            return if is(rest.next(), &["end"]) { Body::None } else { Body::ToEnd };
        }
        previous = Some(token);
    }
    Body::None
}

/// Follows the list of "Statements That Cause an Implicit Commit" in MySQL's manual. `BEGIN` is a [`Control`].
fn is_committed_by_mysql<'a>(first: Token<'a>, mut rest: impl Iterator<Item = Token<'a>>) -> bool {
    if first.is(&["create", "drop"]) {
        return !is(rest.find(|token| !token.is(&["or", "replace"])), &["temporary", "prepare"]);
    }
    if first.is(&["analyze", "check", "optimize", "repair", "lock"]) {
        return is(rest.find(|token| !token.is(&["no_write_to_binlog", "local"])), &["table", "tables"]);
    }
    first.is(&["alter", "rename", "truncate", "grant", "revoke", "flush", "install", "uninstall"])
}

/// Reads as much of a statement as decides what it does.
fn read_statement<'a>(
    first: Token<'a>,
    rest: &mut impl Iterator<Item = Token<'a>>,
    dialect: Dialect,
) -> Statement {
    const ROUTINES: &[&str] = &["function", "procedure", "trigger", "event"];
    let Token::Word(word) = first else { return Statement::Simple(Effect::Unknown) };
    Statement::Simple(match word.to_ascii_lowercase().as_str() {
        "select" => read_locks(rest).unwrap_or(Effect::Read),
        "with" => read_with(rest),
        "insert" | "update" | "delete" | "merge" | "replace" | "truncate" => Effect::Write,
        "load" if is(rest.next(), &["data", "xml"]) => Effect::Write,
        "copy" if is_copy_from(rest) => Effect::Write,
        "show" | "pragma" => Effect::Setting,
        "set" => match rest.next() {
            next if is(next, &["transaction"]) => Effect::TransactionSetting,
            // MariaDB's `SET STATEMENT .. FOR` runs any statement.
            next if is(next, &["statement"]) => Effect::Unknown,
            _ => read_locks(rest).unwrap_or(Effect::Setting),
        },
        "use" => Effect::Use,
        "begin" => match first_option(rest) {
            // MariaDB's `BEGIN NOT ATOMIC`.
            option if is(option, &["not"]) => return Statement::Routine(Body::Running),
            option => Effect::Begin { is_plain: option.is_none() },
        },
        "start" if is(rest.next(), &["transaction"]) => Effect::Begin { is_plain: rest.next().is_none() },
        "commit" | "end" => match first_option(rest) {
            // These end a compound statement of MariaDB.
            option if is(option, &["if", "case", "loop", "while", "repeat", "for"]) => Effect::Unknown,
            option => Effect::Commit { is_plain: option.is_none() },
        },
        "rollback" | "abort" => match first_option(rest) {
            option if is(option, &["to"]) => {
                Effect::Savepoint(SavepointUse::RollBackTo(savepoint_name(rest)))
            }
            option => Effect::Rollback { is_plain: option.is_none() },
        },
        "prepare" if is(rest.next(), &["transaction"]) => Effect::PrepareTransaction,
        "savepoint" => Effect::Savepoint(SavepointUse::Set(savepoint_name(rest))),
        "release" => Effect::ReleaseSavepoint,
        // The first of these words says what is created: `CREATE TABLE event` is no routine.
        "create" if is(rest.find(|it| it.is(ROUTINES) || it.is(&["table", "index", "view"])), ROUTINES) => {
            return Statement::Routine(read_routine(rest, dialect));
        }
        _ => Effect::Unknown,
    })
}

fn is(token: Option<Token<'_>>, keywords: &[&str]) -> bool {
    token.is_some_and(|token| token.is(keywords))
}

/// Returns the token after `BEGIN`, `COMMIT` or `ROLLBACK`, and after the optional `WORK` or `TRANSACTION`.
fn first_option<'a>(rest: &mut impl Iterator<Item = Token<'a>>) -> Option<Token<'a>> {
    let next = rest.next();
    if is(next, &["work", "transaction"]) { rest.next() } else { next }
}

/// The name ends the statement, and may follow the word `SAVEPOINT`.
fn savepoint_name<'a>(rest: impl Iterator<Item = Token<'a>>) -> String {
    rest.last().and_then(Token::name).unwrap_or_default()
}

/// Tells `COPY orders (id) FROM ..` from `COPY orders TO ..` and `COPY (SELECT .. FROM ..) TO ..`.
fn is_copy_from<'a>(rest: &mut impl Iterator<Item = Token<'a>>) -> bool {
    rest.next() != Some(Token::Sign(b'(')) && is(rest.find(|token| token.is(&["from", "to"])), &["from"])
}

/// Returns the lock that these neighbours ask for. They end a clause such as `FOR NO KEY UPDATE` or `LOCK IN SHARE MODE`.
fn lock_of(previous: Token<'_>, token: Token<'_>) -> Option<Effect> {
    if token.is(&["update"]) && previous.is(&["for", "key"]) {
        return Some(Effect::ExclusiveLock);
    }
    if token.is(&["share"]) && previous.is(&["for", "key", "in"]) {
        return Some(Effect::SharedLock);
    }
    None
}

/// Returns the strongest lock that a statement asks for.
fn read_locks<'a>(mut rest: impl Iterator<Item = Token<'a>>) -> Option<Effect> {
    let mut previous = rest.next()?;
    let mut strongest = None;
    for token in rest {
        match lock_of(previous, token) {
            Some(Effect::ExclusiveLock) => return Some(Effect::ExclusiveLock),
            lock => strongest = strongest.or(lock),
        }
        previous = token;
    }
    strongest
}

/// Finds the write in `WITH a AS (DELETE ..) SELECT ..` and in `WITH a AS (SELECT ..) INSERT ..`, or else the strongest lock.
fn read_with<'a>(rest: impl Iterator<Item = Token<'a>>) -> Effect {
    let mut rest = rest.peekable();
    let mut effect = Effect::Read;
    let mut previous = Token::Word("with");
    while let Some(token) = rest.next() {
        if let Some(lock) = lock_of(previous, token) {
            if matches!(effect, Effect::Read | Effect::SharedLock) {
                effect = lock;
            }
        } else if token.is(&["insert", "update", "delete", "merge", "replace"]) {
            // `(replace(name, ..))` calls a function, and `count(merge)` reads a column.
            let has_object = matches!(rest.peek(), Some(Token::Word(_) | Token::Quoted(_)));
            if has_object && matches!(previous, Token::Sign(b'(' | b')')) {
                return Effect::Write;
            }
            // A rarer form of a write, such as one after `CYCLE id SET seen USING path`, must not count as a read.
            if token.is(&["update", "delete"]) || is(rest.peek().copied(), &["into"]) {
                effect = Effect::Unknown;
            }
        }
        previous = token;
    }
    effect
}

#[cfg(test)]
mod tests;
