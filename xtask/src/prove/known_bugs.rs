//! `prove museum`: the known-bug suite. Reproduces bugs of other systems, in the real program or in a model
//! with the same defect, and verifies that our checkers detect them.

use std::process::{Command, Stdio};

use super::{Proof, wrappers};
use crate::Result;
use crate::servers::Tools;

/// Duration of one fault injection run against a real server, in seconds.
const STRIKES: u64 = 20;
/// Maximum attempts, each with a new seed, because some bugs depend on chance.
const TRIES: u64 = 24;
/// Number of attempts that run in parallel.
const AT_ONCE: usize = 4;

/// One bug.
struct Exhibit {
    name: &'static str,
    /// A description of the bug.
    about: &'static str,
    /// Where the bug is documented.
    told: &'static str,
    shown: Shown,
}

/// How the bug is detected.
enum Shown {
    /// A chaos test with this fault finds two holders when checking a guarantee that the store does not give.
    Campaign(&'static str),
    /// The model checker finds a violation in this broken variant of this model.
    Model(&'static str, &'static str),
    /// A case of the comparison fails under this wrapper.
    Wrapper(&'static str, usize),
    /// The history checker finds a violation by this third-party client.
    Client(&'static str),
}

const EXHIBITS: &[Exhibit] = &[
    Exhibit {
        name: "etcd-woken-leader",
        about: "A leader of etcd that stood still ends leases that its successor has kept alive",
        told: "https://github.com/etcd-io/etcd/issues/15247",
        shown: Shown::Campaign("etcd_leader_stopped"),
    },
    Exhibit {
        name: "etcdctl-frozen",
        about: "`etcdctl lock` that stands still: its command works on beside the next one",
        told: "https://etcd.io/docs/v3.5/dev-guide/interacting_v3/",
        shown: Shown::Wrapper("etcdctl lock", 1),
    },
    Exhibit {
        name: "etcd-lock-unchecked",
        about: "etcd gave a lock to who had waited, and did not look whether its lease was still there",
        told: "https://github.com/etcd-io/etcd/issues/11456",
        shown: Shown::Model("etcd", "ConfirmsByRead"),
    },
    Exhibit {
        name: "reply-of-another",
        about: "A client that gave up on a request read its answer as that to the next one",
        told: "https://github.com/redis/redis-py/issues/2624",
        shown: Shown::Model("table", "CountsForLast"),
    },
    Exhibit {
        name: "redis-restarted",
        about: "A Redis that keeps nothing starts again, and gives away what is held",
        told: "https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/",
        shown: Shown::Campaign("forgotten"),
    },
    Exhibit {
        name: "redis-evicts-locks",
        about: "A Redis short of memory drops keys that have an end, which in many databases are the locks",
        told: "https://redis.io/docs/latest/develop/reference/eviction/",
        shown: Shown::Campaign("evicted"),
    },
    Exhibit {
        name: "replica-behind",
        about: "A replica takes over that has not heard of the latest lock",
        told: "https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/",
        shown: Shown::Campaign("failover_behind"),
    },
    Exhibit {
        name: "redlock-restarted-node",
        about: "Redlock counts a node that has just lost its data",
        told: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
        shown: Shown::Model("quorum", "RestartedVotes"),
    },
    Exhibit {
        name: "redlock-counters",
        about: "Fencing tokens from a counter on each node of a Redlock, the highest of which is taken",
        told: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
        shown: Shown::Model("quorum", "HighestOfCounters"),
    },
    Exhibit {
        name: "session-counted-anew",
        about: "A client of ZooKeeper gives its session a whole time-out from when it noticed that it was cut off",
        told: "https://cwiki.apache.org/confluence/display/CURATOR/TN14",
        shown: Shown::Model("zookeeper", "CountsFromReply"),
    },
    Exhibit {
        name: "clocks-of-clients",
        about: "A table of locks with an end that each client reads by its own clock",
        told: "https://github.com/lukas-krecan/ShedLock#readme",
        shown: Shown::Model("table", "ClientsClock"),
    },
    Exhibit {
        name: "blind-delete",
        about: "Five lines of SET NX and DEL, as in many tutorials: whoever is late deletes the lock of the next",
        told: "https://redis.io/docs/latest/commands/set/",
        shown: Shown::Client("five-lines-deletes"),
    },
];

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let only = proof.only.clone();
    let wanted = |exhibit: &&Exhibit| only.is_empty() || only.iter().any(|name| name == exhibit.name);
    let chosen: Vec<&Exhibit> = EXHIBITS.iter().filter(wanted).collect();
    if chosen.is_empty() {
        let names: Vec<&str> = EXHIBITS.iter().map(|exhibit| exhibit.name).collect();
        return Err(format!("there are {}", names.join(", ")).into());
    }
    let tools = proof.tools()?;
    let mut seen = 0;
    for Exhibit { name, about, told, shown } in &chosen {
        proof.say(&format!("{name}: {about}\n  told in {told}"))?;
        let found = match shown {
            Shown::Campaign(fault) => in_campaign(proof, &tools, fault)?,
            Shown::Model(model, mutant) => in_model(proof, model, mutant)?,
            Shown::Wrapper(wrapper, case) => {
                let verdict = wrappers::verdict(proof, wrapper, *case)?;
                (verdict.word == "fails").then_some(verdict.seen)
            }
            Shown::Client(client) => of_client(proof, &tools, client)?,
        };
        seen += usize::from(found.is_some());
        let found = found.map_or_else(|| "  NOT SEEN".to_owned(), |found| format!("  seen: {found}"));
        proof.say(&found)?;
    }
    proof.say(&format!("in all: {seen} of {} known bugs of other systems were seen", chosen.len()))?;
    Ok(seen == chosen.len())
}

/// Returns a command's stdout and stderr, regardless of its exit status.
fn said(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    Ok([output.stdout, output.stderr].map(|said| String::from_utf8_lossy(&said).into_owned()).concat())
}

/// Returns the first line that contains `having`, truncated.
fn line(said: &str, having: &str) -> Option<String> {
    let line = said.lines().find(|line| line.contains(having))?.trim();
    Some(line.chars().take(160).collect())
}

fn in_campaign(proof: &Proof, tools: &Tools, fault: &str) -> Result<Option<String>> {
    let program = proof.build("leasehold-harness", "leasehold-harness")?;
    let seeds: Vec<u64> = (0..TRIES).map(|turn| proof.seed.wrapping_add(turn)).collect();
    for some in seeds.chunks(AT_ONCE) {
        let mut started = Vec::new();
        for seed in some {
            let mut command = Command::new(&program);
            tools.lend(&mut command)?;
            command.args(["faults", "--fault", fault, "--demanding", "--seconds", &STRIKES.to_string()]);
            command.args(["--seed", &seed.to_string()]).stdin(Stdio::null());
            started.push(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?);
        }
        let mut found = None;
        for one in started {
            let output = one.wait_with_output()?;
            found = found.or_else(|| line(&String::from_utf8_lossy(&output.stdout), "Overlap"));
        }
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn in_model(proof: &Proof, model: &str, mutant: &str) -> Result<Option<String>> {
    let program = proof.build("leasehold-models", "leasehold-models")?;
    let mut command = Command::new(program);
    command.args([model, "--mutant", mutant, "--seed", &proof.seed.to_string()]);
    Ok(line(&said(&mut command)?, ": found after"))
}

fn of_client(proof: &Proof, tools: &Tools, client: &str) -> Result<Option<String>> {
    proof.build("leasehold-cli", "leasehold")?;
    let program = proof.build("leasehold-harness", "leasehold-harness")?;
    let mut command = Command::new(program);
    tools.lend(&mut command)?;
    command.args(["foreign", "--client", client, "--seconds", "10"]);
    Ok(line(&said(&mut command)?, "trouble: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_has_a_name_of_its_own_and_tells_where_it_is_from() {
        let mut names: Vec<_> = EXHIBITS.iter().map(|exhibit| exhibit.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), EXHIBITS.len());
        assert!(EXHIBITS.iter().all(|exhibit| exhibit.told.starts_with("https://")));
        assert_eq!(line("a\n  b: found after 7\n", ": found after").as_deref(), Some("b: found after 7"));
    }
}
