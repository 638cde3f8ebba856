//! Splits a shell command line into commands and words, without evaluating it.

use std::iter::Peekable;
use std::str::Chars;

/// A word with its quotes removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Word {
    pub(crate) text: String,
    /// Whether the word contains an expansion, such as `$NAME` or `$(date)`.
    pub(crate) has_expansion: bool,
}

/// Returns the commands of a line, without their redirections.
pub(crate) fn commands(line: &str) -> Vec<Vec<Word>> {
    let mut reader = Reader {
        rest: line.chars().peekable(),
        commands: Vec::new(),
        words: Vec::new(),
        word: None,
        is_redirect_target: false,
    };
    while let Some(next) = reader.rest.next() {
        reader.take(next);
    }
    reader.end_command();
    reader.commands
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    commands: Vec<Vec<Word>>,
    words: Vec<Word>,
    /// The current word. An empty quoted string counts as a word.
    word: Option<Word>,
    /// Whether the next word is the target of a redirection.
    is_redirect_target: bool,
}

impl Reader<'_> {
    fn take(&mut self, next: char) {
        match next {
            ' ' | '\t' => self.end_word(),
            ';' | '&' | '|' | '(' | ')' | '\n' => self.end_command(),
            '#' if self.word.is_none() => self.rest = "".chars().peekable(),
            '<' | '>' => {
                // A descriptor number before the operator is not a word.
                if self.word.as_ref().is_some_and(|word| word.text.chars().all(|c| c.is_ascii_digit())) {
                    self.word = None;
                }
                self.end_word();
                while self.rest.next_if(|c| "<>&|".contains(*c)).is_some() {}
                self.is_redirect_target = true;
            }
            '\\' => {
                let escaped = self.rest.next();
                self.word().text.extend(escaped);
            }
            '\'' => {
                self.word();
                self.copy_to('\'');
            }
            '"' => self.quoted(),
            _ => self.plain(next),
        }
    }

    fn word(&mut self) -> &mut Word {
        self.word.get_or_insert_default()
    }

    fn quoted(&mut self) {
        self.word();
        while let Some(next) = self.rest.next() {
            match next {
                '"' => return,
                '\\' => {
                    let escaped = self.rest.next();
                    self.word().text.extend(escaped);
                }
                _ => self.plain(next),
            }
        }
    }

    /// Appends a literal character, or the expansion that it starts.
    fn plain(&mut self, next: char) {
        self.word().text.push(next);
        match next {
            '`' => self.copy_to('`'),
            '$' => {
                if self.rest.next_if_eq(&'(').is_some() {
                    self.word().text.push('(');
                    self.copy_to(')');
                }
            }
            _ => return,
        }
        self.word().has_expansion = true;
    }

    /// Copies up to the closing character, skipping nested parentheses.
    fn copy_to(&mut self, end: char) {
        let mut depth = 0_u32;
        while let Some(next) = self.rest.next() {
            match next {
                _ if next == end && depth == 0 => return,
                '(' if end == ')' => depth += 1,
                ')' if end == ')' => depth -= 1,
                _ => {}
            }
            self.word().text.push(next);
        }
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !std::mem::take(&mut self.is_redirect_target)
        {
            self.words.push(word);
        }
    }

    fn end_command(&mut self) {
        self.end_word();
        if !self.words.is_empty() {
            self.commands.push(std::mem::take(&mut self.words));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Vec<Vec<String>> {
        let texts = |words: Vec<Word>| words.into_iter().map(|word| word.text).collect();
        commands(line).into_iter().map(texts).collect()
    }

    #[test]
    fn splits_words_like_a_shell() {
        assert_eq!(
            read(
                r#"cd /opt && A=b leasehold run a --note "it's \"on\"" -- ./x 'a b'"" \; >>/dev/null 2>&1 # why"#
            ),
            [
                vec!["cd", "/opt"],
                vec!["A=b", "leasehold", "run", "a", "--note", "it's \"on\"", "--", "./x", "a b", ";"]
            ]
        );
        assert_eq!(read("(a; b) | c 2> e 7 '' &"), [vec!["a"], vec!["b"], vec!["c", "7", ""]]);
        assert_eq!(read(""), [[""; 0]; 0]);
    }

    #[test]
    fn flags_words_with_expansions() {
        let words = commands(r#"run "$(date +%G (x) y)" `id -u`: $NAME '$5' end"#).remove(0);
        let open: Vec<_> = words.iter().map(|word| word.has_expansion).collect();
        assert_eq!(open, [false, true, true, true, false, false]);
        assert_eq!(words[1].text, "$(date +%G (x) y");
    }
}
