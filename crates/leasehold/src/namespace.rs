//! The reverse of `LockName::within`.

/// Returns a full lock name without its namespace, or `None` if it is not in that namespace.
#[must_use]
pub fn strip_namespace<'a>(full_name: &'a str, namespace: &str) -> Option<&'a str> {
    if namespace.is_empty() {
        return Some(full_name);
    }
    full_name.strip_prefix(namespace)?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_only_a_whole_namespace() {
        assert_eq!(strip_namespace("shop:order:17", "shop"), Some("order:17"));
        assert_eq!(strip_namespace("shop:order:17", ""), Some("shop:order:17"));
        assert_eq!(strip_namespace("shopping:order:17", "shop"), None);
        assert_eq!(strip_namespace("order:17", "shop"), None);
    }
}
