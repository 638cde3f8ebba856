//! Colour: used at a terminal unless disabled, and never changes the text.

use crate::test_env::{Place, stdout};
use crate::tools::has;
use crate::transcript::Page;

#[test]
fn no_colour_where_it_is_not_wanted_and_the_same_letters_with_it() {
    if !has("script") {
        return;
    }
    let place = Place::sqlite();
    drop(Page::new(&place));
    let said = |settings: &str, flags: &str| {
        let line = format!("env {settings} leasehold run report:daily {flags} --ttl 2 -- true");
        stdout(&Page::at_terminal(&place, &line).output())
    };
    let plain = said("NO_COLOR=1", "");
    assert!(plain.starts_with("error[LH0003]: ") && !plain.contains('\u{1b}'), "{plain}");
    let painted = said("-u NO_COLOR", "");
    assert!(painted.starts_with('\u{1b}'), "{painted}");
    let mut letters = String::new();
    for (at, part) in painted.split('\u{1b}').enumerate() {
        letters.push_str(if at == 0 { part } else { part.split_once('m').unwrap().1 });
    }
    assert_eq!(letters, plain);
    for (settings, flags) in [("-u NO_COLOR", "--color never"), ("-u NO_COLOR TERM=dumb", "")] {
        assert_eq!(said(settings, flags), plain, "{settings} {flags}");
    }
    let always = place.shell("\"$LH\" run a --color always --busy fail -s nowhere -- true").output().unwrap();
    assert!(always.stderr.starts_with(b"\x1b"), "{always:?}");
}
