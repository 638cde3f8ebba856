use leasehold_core::Code;

use super::keys::{Declarations, Finding, Function, Words};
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

fn situation<'a>(moment: Moment, is_strict: bool, vetoes: &'a [&'a CommitVeto]) -> Situation<'a> {
    Situation { moment, is_strict, is_in_plain_work: false, vetoes }
}

#[test]
fn codes_are_in_order_and_names_are_unique_and_no_error_has_such_a_code() {
    let rank = |mistake: Mistake| (mistake.code(), mistake.outcome() != Outcome::Refusal);
    assert!(Mistake::ALL.windows(2).all(|pair| rank(pair[0]) < rank(pair[1])));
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
    assert_eq!(check("undefined"), "");
    assert!(check("17:[object FormData]").contains("charge has \"[object FormData]\""));
    assert_eq!(check("17:undefined"), "");
}

#[test]
fn two_declarations_must_not_have_one_form() {
    let mut declarations = Declarations::default();
    assert!(declarations.check("k", CHARGE).is_none());
    assert!(declarations.check("k", CHARGE).is_none());
    assert!(declarations.check("other", REFUND).is_none());
    assert!(text(declarations.check("k", REFUND)).starts_with("charge and refund use the same key"));
}

#[test]
fn only_the_latest_forms_are_remembered() {
    let mut declarations = Declarations::default();
    for form in 0..=1024 {
        assert!(declarations.check(&form.to_string(), CHARGE).is_none());
    }
    assert!(declarations.check("1", REFUND).is_some());
    assert!(declarations.check("0", REFUND).is_none());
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
            |is_strict| Mistake::OtherConnection.report(situation(moment, is_strict, vetoes), None, &[]);
        assert_eq!(report(true).is_err(), is_error, "{moment:?} {vetoes:?}");
        assert!(report(false).unwrap().is_some());
    }
}

#[test]
fn an_error_comes_every_time_and_leaves_the_place_its_warning() {
    let warned = Warned::<1>::new();
    let place = Some(warned.place("a.py:1"));
    let report = |is_strict| Mistake::OtherConnection.report(Situation::before_work(is_strict), place, &[]);
    let error = report(true).unwrap_err();
    assert_eq!(report(false), Ok(Some(error.message.clone())));
    assert_eq!(report(false), Ok(None));
    assert_eq!(report(true), Err(error));
}

#[test]
fn a_transaction_keeps_its_first_error() {
    let veto = CommitVeto::default();
    let vetoes = [&veto];
    let situation = situation(Moment::During, true, &vetoes);
    assert_eq!(veto.check(), Ok(()));
    let first = Mistake::OtherConnection.refuse(situation, &[]);
    Mistake::StaleObject.refuse(situation, &[]).unwrap_err();
    assert_eq!(veto.check(), first);
}

#[test]
fn a_refusal_needs_no_strict_and_before_the_work_it_stops_no_commit() {
    let around = CommitVeto::default();
    let vetoes = [&around];
    let situation = Situation { is_in_plain_work: true, ..situation(Moment::Before, false, &vetoes) };
    for mistake in Mistake::ALL {
        let code = mistake.report(situation, None, &[]).err().map(|error| error.code);
        assert_eq!(code, (mistake.outcome() == Outcome::Refusal).then_some(mistake.code()));
    }
    assert_eq!(around.check(), Ok(()));
}

#[test]
fn a_refusal_during_the_work_stops_only_the_innermost_open_transaction() {
    let [outer, inner, ended] = [(); 3].map(|()| CommitVeto::default());
    ended.end();
    let refused =
        Mistake::StaleObject.refuse(situation(Moment::During, false, &[&outer, &inner, &ended]), &[]);
    assert!(refused.is_err());
    assert_eq!([outer.check(), inner.check(), ended.check()], [Ok(()), refused, Ok(())]);
}

#[test]
fn strict_lets_work_without_db_finish() {
    let situation = Situation { is_in_plain_work: true, ..Situation::before_work(true) };
    assert!(Mistake::IgnoredOption.report(situation, None, &[]).unwrap().is_some());
}

#[test]
fn the_reference_lists_every_warning_with_its_reason() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/strict.md");
    let page = std::fs::read_to_string(page).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| LH05"));
    let cells = rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>());
    let listed: Vec<_> = cells.map(|cells| (cells[1].to_owned(), cells[3])).collect();
    let warnings = Mistake::ALL.iter().filter_map(|mistake| {
        let reason = match mistake.outcome() {
            Outcome::Refusal => return None,
            Outcome::Harmless => "harmless",
            Outcome::TooLate => "too late",
            Outcome::Guess => "guess",
        };
        Some((mistake.code().to_string(), reason))
    });
    assert_eq!(listed, Vec::from_iter(warnings));
}
