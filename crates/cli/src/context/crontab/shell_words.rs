//! Splits a shell command line into commands and words, without evaluating it.

use std::iter::Peekable;
use std::ops::Range;
use std::str::CharIndices;

/// A word with its quotes removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Word {
    pub(crate) text: String,
    /// Whether the word contains an expansion, such as `$NAME` or `$(date)`.
    pub(crate) has_expansion: bool,
    /// Whether it has an unquoted `~` or wildcard, which the shell may replace with a path.
    pub(crate) has_pattern: bool,
    /// Where it is in the line, with its quotes.
    pub(crate) span: Range<usize>,
}

/// A redirection, such as `2>> log`. The operator has no descriptor number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Redirection {
    pub(crate) operator: String,
    pub(crate) target: String,
}

/// A simple command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Command {
    pub(crate) words: Vec<Word>,
    pub(crate) redirections: Vec<Redirection>,
    /// The operator that follows it, such as `&&`. It is empty at the end of the line.
    pub(crate) operator: String,
}

/// A command line.
#[derive(Debug, Default)]
pub(crate) struct Script {
    pub(crate) commands: Vec<Command>,
    /// Whether it runs a command in `$(..)` or backquotes.
    pub(crate) has_substitution: bool,
    /// Whether it ends inside quotes, or after a backslash or a redirection.
    pub(crate) is_unfinished: bool,
    /// The comment at its end, from the `#`.
    pub(crate) comment: Option<String>,
}

impl Script {
    pub(crate) fn parse(line: &str) -> Self {
        let mut reader = Reader {
            line,
            rest: line.char_indices().peekable(),
            script: Self::default(),
            command: Command::default(),
            word: None,
            redirection: None,
        };
        while let Some((at, next)) = reader.rest.next() {
            reader.take(next, at);
        }
        reader.end_command(String::new());
        reader.script
    }
}

struct Reader<'a> {
    line: &'a str,
    rest: Peekable<CharIndices<'a>>,
    script: Script,
    command: Command,
    /// The current word. An empty quoted string counts as a word.
    word: Option<Word>,
    /// The operator of which the next word is the target.
    redirection: Option<String>,
}

impl Reader<'_> {
    fn take(&mut self, next: char, at: usize) {
        match next {
            ' ' | '\t' => self.end_word(),
            '&' if self.rest.peek().is_some_and(|(_, next)| *next == '>') => self.redirect(next),
            '&' | '|' => {
                let doubled = self.next_if(|other| other == next);
                self.end_command([next].into_iter().chain(doubled).collect());
            }
            ';' | '(' | ')' | '\n' => self.end_command(next.to_string()),
            '#' if self.word.is_none() => {
                self.script.comment = Some(self.line[at..].to_owned());
                self.rest = "".char_indices().peekable();
            }
            '<' | '>' => {
                // A descriptor number before the operator is not a word.
                let line = self.line;
                self.word.take_if(|word| line[word.span.clone()].chars().all(|c| c.is_ascii_digit()));
                self.redirect(next);
            }
            _ => self.extend_word(next, at),
        }
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        self.rest.next_if(|(_, next)| is_wanted(*next)).map(|(_, next)| next)
    }

    /// Returns the next character of a construct that has not ended.
    fn next_inside(&mut self) -> Option<char> {
        let next = self.next_if(|_| true);
        self.script.is_unfinished |= next.is_none();
        next
    }

    fn redirect(&mut self, first: char) {
        self.end_word();
        let mut operator = first.to_string();
        while let Some(next) = self.next_if(|next| "<>&|".contains(next)) {
            operator.push(next);
        }
        self.redirection = Some(operator);
    }

    fn extend_word(&mut self, next: char, at: usize) {
        let mut word = self.word.take().unwrap_or(Word { span: at..at, ..Word::default() });
        match next {
            '\\' => word.text.extend(self.next_inside()),
            '\'' => self.copy_to('\'', &mut word),
            '"' => self.quoted(&mut word),
            _ => {
                word.has_pattern |= "~*?[".contains(next);
                self.plain(next, &mut word);
            }
        }
        word.span.end = self.rest.peek().map_or(self.line.len(), |(at, _)| *at);
        self.word = Some(word);
    }

    fn quoted(&mut self, word: &mut Word) {
        while let Some(next) = self.next_inside() {
            match next {
                '"' => return,
                // Before any other character, the backslash stays.
                '\\' => word.text.push(self.next_if(|next| "$`\"\\".contains(next)).unwrap_or('\\')),
                _ => self.plain(next, word),
            }
        }
    }

    /// Appends a literal character, or the expansion that it starts.
    fn plain(&mut self, next: char, word: &mut Word) {
        word.text.push(next);
        word.has_expansion |= matches!(next, '`' | '$');
        if next == '`' {
            self.script.has_substitution = true;
            self.copy_to('`', word);
        } else if next == '$' && self.next_if(|next| next == '(').is_some() {
            self.script.has_substitution = true;
            word.text.push('(');
            self.copy_to(')', word);
        }
    }

    /// Copies up to the closing character, skipping nested parentheses.
    fn copy_to(&mut self, end: char, word: &mut Word) {
        let mut depth = 0_u32;
        while let Some(next) = self.next_inside() {
            match next {
                _ if next == end && depth == 0 => return,
                '(' if end == ')' => depth += 1,
                ')' if end == ')' => depth -= 1,
                _ => {}
            }
            word.text.push(next);
        }
    }

    fn end_word(&mut self) {
        let Some(word) = self.word.take() else { return };
        match self.redirection.take() {
            Some(operator) => self.command.redirections.push(Redirection { operator, target: word.text }),
            None => self.command.words.push(word),
        }
    }

    fn end_command(&mut self, operator: String) {
        self.end_word();
        // In bash, `<(command)` is a file's name.
        self.script.is_unfinished |= self.redirection.take().is_some() && operator != "(";
        let command = Command { operator, ..std::mem::take(&mut self.command) };
        if command != Command::default() {
            self.script.commands.push(command);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Vec<Vec<String>> {
        let commands = Script::parse(line).commands.into_iter().filter(|command| !command.words.is_empty());
        commands.map(|command| command.words.into_iter().map(|word| word.text).collect()).collect()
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
    fn keeps_operators_redirections_and_positions() {
        let line = r#"a "b\n" 2>> log && c &> d"#;
        let Script { commands, is_unfinished, .. } = Script::parse(line);
        assert_eq!(&line[commands[0].words[1].span.clone()], r#""b\n""#);
        assert_eq!(commands[0].words[1].text, r"b\n");
        assert_eq!(commands[0].operator, "&&");
        let operators: Vec<_> =
            commands.iter().map(|command| command.redirections[0].operator.as_str()).collect();
        assert_eq!(operators, [">>", "&>"]);
        assert!(!is_unfinished);
        for line in ["a 'b", "a \"b", r"a \", "a >"] {
            assert!(Script::parse(line).is_unfinished, "{line}");
        }
    }

    #[test]
    fn flags_words_with_expansions() {
        let words =
            Script::parse(r#"run "$(date +%G (x) y)" `id -u`: $NAME '$5' end"#).commands.remove(0).words;
        let open: Vec<_> = words.iter().map(|word| word.has_expansion).collect();
        assert_eq!(open, [false, true, true, true, false, false]);
        assert_eq!(words[1].text, "$(date +%G (x) y");
    }
}
