//! The output seen during setup: the first screen, `doctor`, `bench` and completions.

use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::{Redis, url};

use crate::fixture::Fixture;
use crate::run::non_root_prefix;
use crate::transcript::Transcript;

#[test]
fn first_screen() {
    let Some(prefix) = non_root_prefix() else { return };
    let env = Fixture::sqlite();
    let mut transcript = Transcript::new(&env);
    let first = Transcript::start(&env, &format!("env -u LEASEHOLD_STORE {prefix}leasehold")).wait();
    transcript.write("leasehold", &first).run("leasehold completions");
    transcript.assert_snapshot("first_screen");
}

#[test]
fn doctor_and_bench() {
    let redis =
        Redis::default().line("maxmemory-policy allkeys-lru").line("user locks on nopass ~* &* +@all");
    let Some(server) = or_skip(redis.start()) else { return };
    let env = Fixture::sqlite();
    env.write_config(&format!("store = \"main\"\n\n[stores.main]\nurl = \"{}\"\n", url(&server)));
    let mut transcript = Transcript::new(&env);
    let output_of = |line: &str| Transcript::start(&env, &format!("unset LEASEHOLD_STORE; {line}")).wait();
    transcript.write("leasehold doctor", &output_of("leasehold doctor"));
    transcript.assert_snapshot("doctor");
    let mut transcript = Transcript::new(&env);
    let line = "leasehold bench --clients 4 --for 300ms";
    transcript.write(line, &output_of(line));
    transcript.assert_snapshot("bench");
}
