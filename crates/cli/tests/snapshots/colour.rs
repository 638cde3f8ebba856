//! Colour: used at a terminal unless disabled, and never changes the text.

use crate::fixture::{Finish as _, Fixture};
use crate::tools::has;
use crate::transcript::Transcript;

#[test]
fn colour_follows_settings_and_keeps_the_text() {
    if !has("script") {
        return;
    }
    let env = Fixture::sqlite().initialized();
    drop(Transcript::new(&env));
    let output_with = |settings: &str, flags: &str| {
        let line = format!("env {settings} leasehold run report:daily {flags} --ttl 2 -- true");
        Transcript::at_terminal(&env, &line).wait().stdout
    };
    let plain = output_with("NO_COLOR=1", "");
    assert!(plain.starts_with("error[LH0003]: ") && !plain.contains('\u{1b}'), "{plain}");
    let coloured = output_with("-u NO_COLOR", "");
    assert!(coloured.starts_with('\u{1b}'), "{coloured}");
    let mut stripped = String::new();
    for (at, part) in coloured.split('\u{1b}').enumerate() {
        stripped.push_str(if at == 0 { part } else { part.split_once('m').unwrap().1 });
    }
    assert_eq!(stripped, plain);
    for (settings, flags) in [("-u NO_COLOR", "--color never"), ("-u NO_COLOR TERM=dumb", "")] {
        assert_eq!(output_with(settings, flags), plain, "{settings} {flags}");
    }
    let always = env.shell("\"$LH\" run a --color always --busy fail -s nowhere -- true").finish();
    assert!(always.stderr.starts_with('\u{1b}'), "{always:?}");
}
