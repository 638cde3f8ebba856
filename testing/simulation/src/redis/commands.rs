//! The key commands that the lock store uses.
//!
//! Based on <https://redis.io/docs/latest/commands/>, and tested against a real server with random commands.

use super::keys::{Keys, Sorted, Value};
use super::reply::Reply;

type Said = Result<Reply, String>;

const NO_INTEGER: &str = "ERR value is not an integer or out of range";
const NO_FLOAT: &str = "ERR value is not a valid float";
const SYNTAX: &str = "ERR syntax error";

/// Returns `Some` for a write command, with whether it may need memory.
pub(super) fn writes(verb: &str) -> Option<NeedsMemory> {
    match verb {
        "SET" | "GETSET" | "HSET" | "ZADD" => Some(NeedsMemory(true)),
        "DEL" | "PEXPIRE" | "PEXPIREAT" | "HDEL" | "ZREM" => Some(NeedsMemory(false)),
        _ => None,
    }
}

pub(super) struct NeedsMemory(pub(super) bool);

/// Executes a key command. Returns `None` if the command is unknown.
pub(super) fn obey(keys: &mut Keys, verb: &str, words: &[Vec<u8>]) -> Option<Said> {
    let least = match verb {
        "GET" | "PTTL" | "TYPE" | "HGETALL" | "ZCARD" | "DEL" | "EXISTS" | "MGET" => 1,
        "GETSET" | "SET" | "PEXPIRE" | "PEXPIREAT" | "HGET" | "HDEL" | "HMGET" | "ZREM" | "ZSCORE" => 2,
        "HSET" | "ZADD" | "ZRANGE" | "ZREVRANGE" | "ZRANGEBYSCORE" | "ZREVRANGEBYSCORE" => 3,
        _ => return None,
    };
    let exact = matches!(verb, "GET" | "PTTL" | "TYPE" | "HGETALL" | "ZCARD" | "GETSET" | "HGET" | "ZSCORE");
    if words.len() < least || (exact && words.len() > least) {
        let verb = verb.to_lowercase();
        return Some(Err(format!("ERR wrong number of arguments for '{verb}' command")));
    }
    let (key, rest) = (words[0].as_slice(), &words[1..]);
    Some(match verb {
        "GET" => keys.text(key).map(|text| text.map_or(Reply::Nil, Reply::text)),
        "MGET" => {
            let texts = words.iter().map(|key| keys.text(key).ok().flatten().map_or(Reply::Nil, Reply::text));
            Ok(Reply::Many(texts.collect()))
        }
        "SET" => set(keys, key, rest),
        "GETSET" => {
            let old = keys.text(key).map(|text| text.map_or(Reply::Nil, Reply::text));
            old.inspect(|_| keys.put(key, Value::Text(rest[0].clone()), None))
        }
        "DEL" => Ok(count(words.iter().filter(|key| keys.remove(key)).count())),
        "EXISTS" => Ok(count(words.iter().filter(|key| keys.get(key).is_some()).count())),
        "PTTL" => Ok(Reply::Number(keys.left(key))),
        "PEXPIRE" | "PEXPIREAT" => integer(&rest[0]).map(|number| {
            let until = if verb == "PEXPIRE" { keys.now() + number } else { number };
            count(usize::from(keys.end_at(key, until)))
        }),
        "TYPE" => Ok(Reply::Status(keys.get(key).map_or("none", Value::kind).into())),
        _ if verb.starts_with('H') => of_hash(keys, verb, key, rest),
        _ => of_sorted(keys, verb, key, rest),
    })
}

fn set(keys: &mut Keys, key: &[u8], rest: &[Vec<u8>]) -> Said {
    let (mut until, mut new) = (None, false);
    let mut options = rest[1..].iter();
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => new = true,
            b"PX" => {
                let lasting = integer(options.next().ok_or(SYNTAX)?)?;
                if lasting <= 0 {
                    return Err("ERR invalid expire time in 'set' command".into());
                }
                until = Some(keys.now() + lasting);
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    if new && keys.get(key).is_some() {
        return Ok(Reply::Nil);
    }
    keys.put(key, Value::Text(rest[0].clone()), until);
    Ok(Reply::ok())
}

fn of_hash(keys: &mut Keys, verb: &str, key: &[u8], rest: &[Vec<u8>]) -> Said {
    let found = |fields: &[(Vec<u8>, Vec<u8>)], field: &Vec<u8>| {
        fields.iter().find(|(name, _)| name == field).map_or(Reply::Nil, |(_, value)| Reply::text(value))
    };
    match verb {
        "HGET" => keys.hash(key).map(|fields| found(fields, &rest[0])),
        "HMGET" => {
            let fields = keys.hash(key)?;
            Ok(Reply::Many(rest.iter().map(|field| found(fields, field)).collect()))
        }
        "HGETALL" => {
            let fields = keys.hash(key)?;
            Ok(Reply::Many(fields.iter().flat_map(|(name, value)| [name, value]).map(Reply::text).collect()))
        }
        "HSET" if !rest.len().is_multiple_of(2) => {
            Err("ERR wrong number of arguments for 'hset' command".into())
        }
        "HSET" => keys.change_hash(key, |fields| {
            let before = fields.len();
            for pair in rest.chunks_exact(2) {
                match fields.iter_mut().find(|(name, _)| *name == pair[0]) {
                    Some((_, value)) => value.clone_from(&pair[1]),
                    None => fields.push((pair[0].clone(), pair[1].clone())),
                }
            }
            count(fields.len() - before)
        }),
        _ => keys.change_hash(key, |fields| {
            let before = fields.len();
            fields.retain(|(name, _)| !rest.contains(name));
            count(before - fields.len())
        }),
    }
}

fn of_sorted(keys: &mut Keys, verb: &str, key: &[u8], rest: &[Vec<u8>]) -> Said {
    match verb {
        "ZCARD" => keys.sorted(key).map(|members| count(members.len())),
        "ZSCORE" => {
            let scored = keys.sorted(key)?.iter().find(|(_, member)| *member == rest[0]);
            Ok(scored.map_or(Reply::Nil, |(score, _)| Reply::text(written(*score))))
        }
        "ZADD" if !rest.len().is_multiple_of(2) => Err(SYNTAX.into()),
        "ZADD" => {
            let scores: Result<Vec<f64>, _> = rest.chunks_exact(2).map(|pair| float(&pair[0])).collect();
            let scores = scores?;
            keys.change_sorted(key, |members| {
                let before = members.len();
                for (score, pair) in scores.into_iter().zip(rest.chunks_exact(2)) {
                    members.retain(|(_, member)| *member != pair[1]);
                    let new = (score, pair[1].clone());
                    members.insert(members.partition_point(|one| *one < new), new);
                }
                count(members.len() - before)
            })
        }
        "ZREM" => keys.change_sorted(key, |members| {
            let before = members.len();
            members.retain(|(_, member)| !rest.contains(member));
            count(before - members.len())
        }),
        "ZRANGE" | "ZREVRANGE" => by_rank(keys, key, verb == "ZREVRANGE", rest),
        _ => by_score(keys, key, verb == "ZREVRANGEBYSCORE", rest),
    }
}

fn by_rank(keys: &mut Keys, key: &[u8], back: bool, rest: &[Vec<u8>]) -> Said {
    let (from, to) = (integer(&rest[0])?, integer(&rest[1])?);
    let scores = match &rest[2..] {
        [] => false,
        [word] if word.eq_ignore_ascii_case(b"WITHSCORES") => true,
        _ => return Err(SYNTAX.into()),
    };
    let mut members: Sorted = keys.sorted(key)?.to_vec();
    if back {
        members.reverse();
    }
    // Negative indexes count from the end.
    let length = i64::try_from(members.len()).unwrap_or(i64::MAX);
    let place = |at: i64| usize::try_from(if at < 0 { at + length } else { at }.max(0)).unwrap_or(usize::MAX);
    let until = if to < -length { 0 } else { place(to).saturating_add(1) };
    Ok(listed(members.into_iter().take(until).skip(place(from)), scores))
}

fn by_score(keys: &mut Keys, key: &[u8], back: bool, rest: &[Vec<u8>]) -> Said {
    let bounds = if back { [&rest[1], &rest[0]] } else { [&rest[0], &rest[1]] };
    let (low, high) = (bound(bounds[0])?, bound(bounds[1])?);
    let (mut scores, mut skip, mut most) = (false, 0, usize::MAX);
    let mut options = rest[2..].iter();
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"WITHSCORES" => scores = true,
            b"LIMIT" => {
                skip = usize::try_from(integer(options.next().ok_or(SYNTAX)?)?).unwrap_or(usize::MAX);
                most = usize::try_from(integer(options.next().ok_or(SYNTAX)?)?).unwrap_or(usize::MAX);
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    let within = |(score, _): &&(f64, Vec<u8>)| {
        let above = if low.1 { *score > low.0 } else { *score >= low.0 };
        above && if high.1 { *score < high.0 } else { *score <= high.0 }
    };
    let mut members: Sorted = keys.sorted(key)?.iter().filter(within).cloned().collect();
    if back {
        members.reverse();
    }
    Ok(listed(members.into_iter().skip(skip).take(most), scores))
}

fn listed(members: impl Iterator<Item = (f64, Vec<u8>)>, scores: bool) -> Reply {
    let told = members.flat_map(|(score, member)| {
        [Some(Reply::Text(member)), scores.then(|| Reply::text(written(score)))].into_iter().flatten()
    });
    Reply::Many(told.collect())
}

fn count(number: usize) -> Reply {
    Reply::Number(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(super) fn integer(word: &[u8]) -> Result<i64, String> {
    let number = std::str::from_utf8(word).ok().filter(|text| !text.starts_with('+'));
    number.and_then(|text| text.parse().ok()).ok_or_else(|| NO_INTEGER.into())
}

fn float(word: &[u8]) -> Result<f64, String> {
    let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !number.is_nan()).ok_or_else(|| NO_FLOAT.into())
}

/// Parses a score bound, and returns whether it is exclusive.
fn bound(word: &[u8]) -> Result<(f64, bool), String> {
    let (word, outside) = word.strip_prefix(b"(").map_or((word, false), |word| (word, true));
    // Only here does an empty string mean 0, as with `strtod`.
    let word = if word.is_empty() { b"0" } else { word };
    float(word).map(|score| (score, outside)).map_err(|_| "ERR min or max is not a float".into())
}

/// Formats a score as Redis does. Ours are integers, which have no decimal point.
fn written(score: f64) -> String {
    score.to_string()
}
