//! A library client for the tests of old and new clients. It is compiled against the latest release and against the
//! current code. `LEASEHOLD_STORE` names the store.

use std::convert::Infallible;
use std::process::{Command, ExitCode};
use std::time::Duration;

use leasehold::{Code, JobOutcome, LeaseTicket, Leasehold, Token, blocking};
use tokio::task::{JoinSet, spawn_blocking};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const WAIT: Duration = Duration::from_secs(50);
const USAGE: &str = "\
run PRIMITIVE NAME TASKS ROUNDS SCRIPT   runs a shell script under the lock, in each round of each task
try NAME                                 exits with 75 if the lock is busy
call KEY TEXT                            prints the result of the key's only call, or `no result`
job NAME PERIOD                          prints `ran` or `skipped`
keep NAME                                leaves the lock held, and prints the ticket
find NAME TOKEN                          prints the ticket of a lease
release TICKET                           resumes a lease and releases it";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode> {
    let args: Vec<&'static str> = std::env::args().skip(1).map(|arg| &*arg.leak()).collect();
    // On SQLite, only a detached client's lease outlives its process.
    let builder =
        if args.first() == Some(&"keep") { Leasehold::builder().detached() } else { Leasehold::builder() };
    let client = builder.connect(&std::env::var("LEASEHOLD_STORE")?).await?;
    let mut code = ExitCode::SUCCESS;
    match args[..] {
        ["run", primitive, name, count, rounds, script] => {
            let mut tasks = JoinSet::new();
            for _ in 0..count.parse::<u32>()? {
                let client = client.clone();
                let rounds = rounds.parse::<u32>()?;
                tasks.spawn(async move {
                    for _ in 0..rounds {
                        run(&client, primitive, name, script).await?;
                    }
                    Ok(())
                });
            }
            tasks.join_all().await.into_iter().collect::<Result<()>>()?;
        }
        ["try", name] => match client.lock(name).try_acquire().await? {
            Some(lease) => lease.release().await?,
            None => code = ExitCode::from(75),
        },
        ["call", key, text] => match client.idempotent(key).run(async |_| Ok(text.to_owned())).await {
            Ok(Ok::<String, Infallible>(result)) => println!("{result}"),
            Err(error) if error.code() == Code::NO_RESULT => println!("no result"),
            Err(error) => return Err(error.into()),
        },
        ["job", name, period] => {
            match client.job(name).period(period).run(async |_| Ok::<_, Infallible>(())).await? {
                JobOutcome::Ran(Ok(())) => println!("ran"),
                JobOutcome::Skipped(_) => println!("skipped"),
                other => return Err(format!("{other:?}").into()),
            }
        }
        ["keep", name] => {
            let lease = client.lock(name).ttl(Duration::from_secs(300)).acquire_within(WAIT).await?;
            print(&lease.ticket().await?);
            lease.keep();
        }
        ["find", name, token] => {
            let token = Token::new(token.parse()?).ok_or("invalid token")?;
            print(&client.find(name, token).await?.ok_or("no such lease")?);
        }
        ["release", ticket] => {
            client.resume(LeaseTicket::from_bytes(ticket.as_bytes())?).await?.release().await?;
        }
        _ => {
            eprintln!("{USAGE}");
            code = ExitCode::from(64);
        }
    }
    client.close().await?;
    Ok(code)
}

fn print(ticket: &LeaseTicket) {
    println!("{}", String::from_utf8_lossy(&ticket.to_bytes()));
}

async fn run(client: &Leasehold, primitive: &str, name: &'static str, script: &'static str) -> Result<()> {
    let work = |token| spawn_blocking(move || shell(script, token));
    let lock = match primitive {
        "mutex" => client.lock(name),
        "fair" => client.lock(name).fair(),
        "read" => client.rwlock(name).read(),
        "write" => client.rwlock(name).write(),
        "semaphore" => client.semaphore(name, 2),
        "blocking" => {
            let lock = blocking::Lock::from(client.lock(name));
            return spawn_blocking(move || lock.run_within(WAIT, |lease| shell(script, lease.token()))?)
                .await?;
        }
        "multi" => {
            let leases =
                client.lock_all([name.to_owned(), format!("{name}:also")]).acquire_within(WAIT).await?;
            work(leases.token_of(name).ok_or("no token")?).await??;
            leases.check()?;
            return Ok(leases.release().await?);
        }
        "leader" => {
            let term = client.election(name).campaign().await?;
            work(term.check()?).await??;
            term.check()?;
            return Ok(term.resign().await?);
        }
        _ => return Err(format!("unknown primitive {primitive}").into()),
    };
    let lease = lock.acquire_within(WAIT).await?;
    work(lease.check()?).await??;
    lease.check()?;
    Ok(lease.release().await?)
}

fn shell(script: &str, token: Token) -> Result<()> {
    let status =
        Command::new("sh").args(["-c", script]).env("LEASE_TOKEN", token.get().to_string()).status()?;
    if status.success() { Ok(()) } else { Err(format!("{script}: {status}").into()) }
}
