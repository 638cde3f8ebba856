use leasehold_core::Code;

use super::keys::{Argument, Finding, Function, RecentKeys, Words};
use super::*;

const PYTHON: Words<'_> = Words { absent: &["None"], object: None };
const NODE: Words<'_> = Words { absent: &["undefined", "null", "NaN"], object: Some("[object *]") };
const CHARGE: Function<'_> = Function { identity: "shop charge", label: "charge" };
const REFUND: Function<'_> = Function { identity: "shop refund", label: "refund" };

fn text(finding: Option<Finding>) -> String {
    let Some(finding) = finding else { return String::new() };
    let details: Vec<_> = finding.details.iter().map(|(name, value)| (*name, value.as_str())).collect();
    finding.mistake.warning(None, &details).unwrap()
}

#[test]
fn codes_and_names_are_unique_and_no_error_has_such_a_code() {
    assert!(Mistake::ALL.windows(2).all(|pair| pair[0].code() < pair[1].code()));
    assert!(Code::ALL.iter().all(|code| !(500..600).contains(&code.number())));
    for mistake in Mistake::ALL {
        assert!((500..600).contains(&mistake.code().number()));
        assert_eq!(Mistake::find(mistake.name()), Some(*mistake));
    }
}

#[test]
fn no_text_shows_the_syntax_of_its_template() {
    for mistake in Mistake::ALL {
        let text = mistake.text(&[]);
        assert!(!text.contains(['[', '|', ']', '{', '}']) && !text.contains("  "), "{text}");
    }
}

#[test]
fn a_choice_needs_all_of_its_details_and_a_detail_is_not_a_template() {
    let template = "[{a} at {b}|just {a}] is[ {c}] done";
    assert_eq!(render(template, &[("a", "[{b}]"), ("b", "2"), ("c", "3")]), "[{b}] at 2 is 3 done");
    assert_eq!(render(template, &[("a", "1")]), "just 1 is done");
    assert_eq!(render(template, &[]), "just ? is done");
}

#[test]
fn a_place_gets_one_warning_for_each_mistake_until_it_is_cleared() {
    let warned = Warned::<4>::new();
    let warns = |mistake: Mistake, place| mistake.warning(Some(warned.place(place)), &[]).is_some();
    assert!(warns(Mistake::SharedKey, "a.py:1"));
    assert!(!warns(Mistake::SharedKey, "a.py:1"));
    assert!(warns(Mistake::SharedKey, "a.py:2"));
    assert!(warns(Mistake::OtherConnection, "a.py:1"));
    warned.clear();
    assert!(warns(Mistake::SharedKey, "a.py:1"));
}

#[test]
fn a_full_record_still_warns_once_of_a_new_place() {
    let warned = Warned::<1>::new();
    for line in 0..100 {
        let place = line.to_string();
        let warns = || Mistake::SharedKey.warning(Some(warned.place(&place)), &[]).is_some();
        assert_eq!([warns(), warns()], [true, false]);
    }
}

#[test]
fn a_key_with_an_absent_part_is_found() {
    for key in ["charge:None", "None", "a_None_b", "charge:7:"] {
        let text = text(keys::check_parts(key, CHARGE, PYTHON));
        assert!(text.starts_with("a key of charge has a part that is None or empty, so"), "{key}: {text}");
    }
    for part in ["undefined", "null", "NaN", "[object Promise]"] {
        let text = text(keys::check_parts(&format!("7:{part}:é"), CHARGE, NODE));
        assert!(text.contains(&format!("contains \"{part}\"")), "{text}");
    }
}

#[test]
fn a_harmless_key_has_no_absent_part() {
    for key in ["", "Nonetheless", "éNone", "None7", "a::b", "null", "[object Object]"] {
        assert!(keys::check_parts(key, CHARGE, PYTHON).is_none(), "{key}");
    }
    for key in ["annulled:nullable", "None", "[object ]", "[object a b]", "[object A"] {
        assert!(keys::check_parts(key, CHARGE, NODE).is_none(), "{key}");
    }
}

#[test]
fn a_fingerprint_may_have_an_absent_part_but_no_object() {
    let check = |fingerprint| text(keys::check_fingerprint(fingerprint, CHARGE, NODE));
    assert!(check("undefined").contains("charge is undefined, which matches every request"));
    assert!(check("17:[object FormData]").contains("charge has \"[object FormData]\""));
    assert_eq!(check("17:undefined"), "");
}

#[test]
fn arguments_run_together_only_if_the_key_lacks_one_of_them() {
    let rows = [
        ("charge:721", ["7", "21"], true),
        ("charge:217", ["7", "21"], true),
        ("charge:28", ["7", "21"], true),
        ("charge:annbob", ["ann", "bob"], true),
        ("charge:7:21", ["7", "21"], false),
        ("charge:7:0", ["7", "0"], false),
        ("v28:1721", ["7", "21"], false),
        ("charge:7", ["7", ""], false),
        ("ba:a:a:x:a:ax", ["a:a", "x"], false),
    ];
    for (key, values, is_mistake) in rows {
        let arguments = values.map(|value| Argument { text: value.to_owned(), number: value.parse().ok() });
        assert_eq!(keys::check_arguments(key, CHARGE, &arguments).is_some(), is_mistake, "{key}");
    }
}

#[test]
fn two_functions_share_a_key_only_on_one_client_and_until_it_is_forgotten() {
    let mut recent = RecentKeys::default();
    assert!(recent.check(1, "k", CHARGE).is_none());
    assert!(recent.check(1, "k", CHARGE).is_none());
    assert!(recent.check(2, "k", REFUND).is_none());
    let first = recent.check(1, "k", REFUND).unwrap();
    let reversed = recent.check(2, "k", CHARGE).unwrap();
    assert_eq!(first.place, reversed.place);
    assert!(text(Some(first)).starts_with("charge and refund use the same key"));
    recent.forget(1, "k");
    assert!(recent.check(1, "k", REFUND).is_none());
}

#[test]
fn only_the_latest_keys_are_remembered() {
    let mut recent = RecentKeys::default();
    for key in 0..=1024 {
        assert!(recent.check(1, &key.to_string(), CHARGE).is_none());
    }
    assert!(recent.check(1, "1", REFUND).is_some());
    assert!(recent.check(1, "0", REFUND).is_none());
}

#[test]
fn a_text_ends_with_its_code_and_shows_the_line_once() {
    for mistake in Mistake::ALL {
        let text =
            mistake.text(&[("at", "shop.py:7"), ("function", "charge"), ("other", "refund"), ("name", "k")]);
        assert!(text.ends_with(&format!(" ({})", mistake.code())), "{text}");
        assert_eq!(text.matches("shop.py:7").count(), 1, "{text}");
    }
}

#[test]
fn a_strict_client_gets_an_error_only_while_that_cannot_repeat_work() {
    let open = CommitVeto::default();
    let ended = CommitVeto::default();
    ended.end();
    let rows: [(Moment, &[&CommitVeto], bool); 6] = [
        (Moment::Before, &[], true),
        (Moment::During, &[], false),
        (Moment::During, &[&ended], false),
        (Moment::During, &[&ended, &open], true),
        (Moment::After, &[], false),
        (Moment::After, &[&open], false),
    ];
    for (moment, vetoes, is_error) in rows {
        let report =
            |is_strict| Mistake::SharedKey.report(Situation { moment, is_strict, vetoes }, None, &[]);
        assert_eq!(report(true).is_err(), is_error, "{moment:?} {vetoes:?}");
        assert!(report(false).unwrap().is_some());
    }
}

#[test]
fn an_error_comes_every_time_and_leaves_the_place_its_warning() {
    let warned = Warned::<1>::new();
    let place = Some(warned.place("a.py:1"));
    let report = |is_strict| Mistake::SharedKey.report(Situation::before_work(is_strict), place, &[]);
    let error = report(true).unwrap_err();
    assert_eq!(report(false), Ok(Some(error.message.clone())));
    assert_eq!(report(false), Ok(None));
    assert_eq!(report(true), Err(error));
}

#[test]
fn a_transaction_keeps_its_first_error() {
    let veto = CommitVeto::default();
    let situation = Situation { moment: Moment::During, is_strict: true, vetoes: &[&veto] };
    assert_eq!(veto.check(), Ok(()));
    let first = Mistake::OtherConnection.refuse(situation, &[]);
    Mistake::StaleObject.refuse(situation, &[]).unwrap_err();
    assert_eq!(veto.check(), first);
}

#[test]
fn what_is_inferred_from_a_context_gets_an_error_but_no_warning() {
    for mistake in [Mistake::InferredJoin, Mistake::InferredScope] {
        assert_eq!(mistake.report(Situation::before_work(false), None, &[]), Ok(None));
        mistake.report(Situation::before_work(true), None, &[]).unwrap_err();
    }
}
