package io.leasehold.spring;

import java.util.List;
import java.util.Optional;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * The content of an idempotent request. Older nodes compare {@code text}. Where that can differ for equal values, or
 * hide a difference, {@code canonical} decides; otherwise it is {@code null}. {@code unstableType} is {@code null}
 * unless the request has an object whose content cannot be read. An absent fingerprint has no {@code text}.
 */
record Fingerprint(String text, String canonical, String unstableType) {
    static Fingerprint of(NameExpression expression, Object[] arguments) {
        List<Object> parts = expression.parts(arguments);
        if (parts.size() == 1 && parts.get(0) == null) {
            return new Fingerprint(null, null, null);
        }
        boolean hasText = parts.stream().noneMatch(part -> part == null || CanonicalText.isContainer(part));
        String text = hasText ? expression.evaluate(arguments) : null;
        CanonicalText form = new CanonicalText();
        List<Optional<String>> normalized = parts.stream().map(form::ofPart).toList();
        if (normalized.stream().allMatch(Optional::isEmpty)) {
            return new Fingerprint(text, null, null);
        }
        String canonical = IntStream.range(0, parts.size())
                .mapToObj(index -> normalized.get(index).orElseGet(() -> NameText.of(parts.get(index))))
                .collect(Collectors.joining());
        return new Fingerprint(hasText ? text : canonical, canonical, form.unstableType());
    }
}
