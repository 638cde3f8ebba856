//! Makes an idempotent call with `db`, and prints its result. `LEASEHOLD_STORE` names the store.
//!
//! It is compiled only against the release.

mod shop;

use leasehold::Leasehold;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [key, file, receipt] = &args[..] else { return Err("usage: KEY SQLITE_FILE RECEIPT".into()) };
    let client = Leasehold::connect(&std::env::var("LEASEHOLD_STORE")?).await?;
    let mut shop = shop::Shop::open(file)?;
    let call = client.idempotent(key);
    let result = call.run_in(&mut shop, async |_, _| Ok::<_, rusqlite::Error>(receipt.clone())).await??;
    print!("{result}");
    Ok(client.close().await?)
}
