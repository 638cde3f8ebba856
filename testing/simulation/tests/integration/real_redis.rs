//! Checks that the simulated Redis and a real one give the same replies to random commands and scripts.

use fastrand::Rng;
use leasehold_core::Clock;
use leasehold_harness::servers::redis::{self as servers, Redis};
use leasehold_simulation::redis::{Reply, Server};

const ROUNDS: usize = 20_000;
/// A TTL that does not expire during the test.
const LONG: &str = "600000";
/// The tolerance between the two servers' clock readings.
const MOST_MILLIS: u64 = 60_000;

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const WORDS: [&str; 8] = ["x", "y", "", "0", "7", "-1", "2.5", "x y"];
/// Commands and their argument patterns after the key: `w` a word, `n` a number, `s` a score and a word, `-`
/// nothing.
const COMMANDS: [(&str, &[&str]); 26] = [
    ("GET", &["", "w"]),
    ("SET", &["w", "w NX", "w PX 600000", "w NX PX 600000", "w PX 0", "w PX x", "w MAYBE", ""]),
    ("MGET", &["", "w"]),
    ("GETSET", &["w"]),
    ("DEL", &["", "w"]),
    ("EXISTS", &["", "w"]),
    ("PTTL", &[""]),
    ("PEXPIRE", &["600000", "0", "-5", "2.5", "x"]),
    ("PEXPIREAT", &["1", "x"]),
    ("TYPE", &[""]),
    ("HGET", &["w", ""]),
    ("HSET", &["w w", "w w w w", "w w w", "w"]),
    ("HMGET", &["w", "w w w"]),
    ("HGETALL", &[""]),
    ("HDEL", &["w", "w w"]),
    ("ZADD", &["n w", "n w n w", "w w", "n w n"]),
    ("ZCARD", &[""]),
    ("ZSCORE", &["w"]),
    ("ZREM", &["w", "w w"]),
    ("ZRANGE", &["0 -1", "n n", "0 -1 WITHSCORES", "w w"]),
    ("ZREVRANGE", &["0 0", "n n WITHSCORES"]),
    ("ZRANGEBYSCORE", &["-inf +inf", "n n", "(n n WITHSCORES", "-inf +inf LIMIT 0 1", "w w"]),
    ("ZREVRANGEBYSCORE", &["+inf -inf", "n (n LIMIT 1 2"]),
    ("PUBLISH", &["w"]),
    ("PING", &[]),
    ("NOSUCH", &["w"]),
];
/// Scripts that exercise conversions between replies and Lua values.
const SCRIPTS: [&str; 12] = [
    "return redis.call('GET', KEYS[1])",
    "return {redis.call('TYPE', KEYS[1]), redis.call('PTTL', KEYS[1]) > 0}",
    "return redis.call('HSET', KEYS[1], 'n', #ARGV)",
    "return redis.pcall('HGET', KEYS[1], 'n')",
    "local told = redis.pcall('ZCARD', KEYS[1]) if type(told) == 'table' then return told.err end return told",
    "return {1, 2.9, -2.9, 'x', true, false, 3}",
    "return {1, nil, 3}",
    "return {ok = 'FINE'}",
    "return redis.error_reply('MINE no')",
    "return tonumber(ARGV[1]) and ARGV[1] + 1",
    "return {{KEYS[1], {ARGV[1]}}, tostring(1e15), 2 ^ 53}",
    "redis.call('SET', KEYS[1], 12345678901234) return redis.call('GET', KEYS[1])",
];

/// Generates a random command.
fn command(dice: &mut Rng) -> Vec<String> {
    let one = |dice: &mut Rng, of: &[&str]| of[dice.usize(..of.len())].to_owned();
    if dice.u8(..5) == 0 {
        let script = one(dice, &SCRIPTS);
        return vec!["EVAL".into(), script, "1".into(), one(dice, &KEYS), one(dice, &WORDS)];
    }
    let (verb, shapes) = COMMANDS[dice.usize(..COMMANDS.len())];
    let mut words = vec![verb.to_owned()];
    if let Some(shape) = shapes.get(dice.usize(..shapes.len().max(1))) {
        words.push(one(dice, &KEYS));
        words.extend(shape.split(' ').filter(|part| !part.is_empty()).map(|part| match part {
            "w" => one(dice, &WORDS),
            "n" => dice.i32(-3..4).to_string(),
            "(n" => format!("({}", dice.i32(-3..4)),
            other => other.to_owned(),
        }));
    }
    words
}

fn reply(value: redis::RedisResult<redis::Value>) -> Reply {
    match value {
        Ok(redis::Value::Nil) => Reply::Nil,
        Ok(redis::Value::Int(number)) => Reply::Number(number),
        Ok(redis::Value::BulkString(text)) => Reply::Text(text),
        Ok(redis::Value::Okay) => Reply::Status("OK".into()),
        Ok(redis::Value::SimpleString(text)) => Reply::Status(text),
        Ok(redis::Value::Array(values)) => {
            Reply::Many(values.into_iter().map(|value| reply(Ok(value))).collect())
        }
        Ok(other) => panic!("{other:?}"),
        Err(error) => Reply::Error(error.code().unwrap_or("ERR").to_owned()),
    }
}

/// Normalizes a reply for comparison. Keeps only an error's kind, since wording varies by version; sorts hash
/// fields, whose order may vary; and keeps only whether a TTL exists.
fn plain(verb: &str, reply: Reply) -> Reply {
    match reply {
        Reply::Error(text) => Reply::Error(text.split(' ').next().unwrap_or_default().to_owned()),
        Reply::Many(replies) if verb == "HGETALL" => {
            let mut pairs: Vec<_> = replies.chunks(2).map(|pair| format!("{pair:?}")).collect();
            pairs.sort();
            Reply::Many(pairs.into_iter().map(Reply::Status).collect())
        }
        Reply::Number(left) if verb == "PTTL" && left > 0 => {
            let long: u64 = LONG.parse().unwrap();
            assert!(long - MOST_MILLIS < left.unsigned_abs() && left.unsigned_abs() <= long, "{left}");
            Reply::Number(1)
        }
        other => other,
    }
}

#[test]
fn random_commands_match_a_real_server() {
    let Some(real) = leasehold_harness::servers::there(Redis::default().start()) else { return };
    let client = redis::Client::open(servers::url(&real)).unwrap();
    let mut connection = client.get_connection().unwrap();
    let simulated = Server::new(Clock::system());
    let mut dice = Rng::with_seed(1);
    let mut errors = 0;
    for _ in 0..ROUNDS {
        let words = command(&mut dice);
        let (verb, rest) = words.split_first().unwrap();
        let mut asked = redis::cmd(verb);
        rest.iter().for_each(|word| _ = asked.arg(word));
        let told = plain(verb, reply(asked.query(&mut connection)));
        let rest: Vec<Vec<u8>> = rest.iter().map(|word| word.clone().into_bytes()).collect();
        let ours = plain(verb, simulated.obey(verb, &rest));
        assert_eq!(ours, told, "to {words:?}");
        errors += usize::from(matches!(told, Reply::Error(_)));
    }
    assert!((ROUNDS / 50..ROUNDS / 2).contains(&errors), "{errors} of {ROUNDS} were refused");
}
