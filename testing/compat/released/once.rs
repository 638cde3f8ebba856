//! Marks a key or a period with `once` and `once_per`, which only the release has. `LEASEHOLD_STORE` names the store.
//!
//! It prints the text that the only run has remembered.

use leasehold::{Leasehold, OnceOutcome};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<&str> = std::env::args().skip(1).map(|arg| &*arg.leak()).collect();
    let client = Leasehold::connect(&std::env::var("LEASEHOLD_STORE")?).await?;
    let (once, text) = match args[..] {
        ["once", key, text] => (client.once(key), text),
        ["once-per", period, name, text] => (client.once_per(period, name), text),
        _ => return Err("usage: once KEY TEXT, or once-per PERIOD NAME TEXT".into()),
    };
    match once.run(async |run| run.remember_text(text)).await? {
        OnceOutcome::Ran(Ok(())) => println!("{text}"),
        OnceOutcome::AlreadyDone { remembered, .. } => {
            println!("{}", remembered.as_ref().map_or("", |first| first.text()));
        }
        other => return Err(format!("{other:?}").into()),
    }
    Ok(client.close().await?)
}
