//! Shows the checker written journals that break its rules.
