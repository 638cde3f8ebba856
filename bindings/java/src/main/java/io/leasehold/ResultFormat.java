package io.leasehold;

import java.util.Map;
import java.util.Optional;

/**
 * How the result of an idempotent call is stored: as text, or as the JSON of a codec.
 *
 * @param <T> the type of the result
 */
final class ResultFormat<T> {
    /** It is {@code null} for text. */
    private final JsonCodec<T> codec;

    /** How {@code idempotent.rs} should read a result. */
    enum Encoding { TEXT, JSON, UNENCODABLE }

    /** What is stored, and the value that the first caller gets. */
    record Encoded<T>(Encoding encoding, String text, T value) {
        Request write(Request request) {
            return request.text(encoding.name()).text(text);
        }
    }

    @FunctionalInterface
    private interface Reporter {
        void report(String mistake, Map<String, String> details);
    }

    private ResultFormat(JsonCodec<T> codec) {
        this.codec = codec;
    }

    /** Returns the format of a result that is a {@link String}. */
    static <T> ResultFormat<T> text() {
        return new ResultFormat<>(null);
    }

    static <T> ResultFormat<T> json(JsonCodec<T> codec) {
        return new ResultFormat<>(Arguments.required(codec, "codec"));
    }

    /** Throws under {@code strict} for a result that a repeat would not get, unless {@code moment} is too late. */
    Encoded<T> encode(Lease lease, T value, Mistakes.Moment moment) {
        Reporter reporter = (mistake, details) ->
                Mistakes.report(mistake, moment, lease.isStrict(), null, details).ifPresent(Logs::warn);
        return codec == null ? encodeText(lease, value, reporter) : encodeJson(lease, value, reporter);
    }

    /** Reads a stored result, which the engine gives in both forms. */
    @SuppressWarnings("unchecked")
    T decode(IdempotentCall call, String json, String text) {
        if (codec == null) {
            return json.equals("null") ? null : (T) text;
        }
        try {
            return codec.fromJson(json);
        } catch (Exception mayQuoteTheResult) {
            throw call.undecodable();
        }
    }

    private Encoded<T> encodeText(Lease lease, T value, Reporter reporter) {
        if (value == null) {
            return new Encoded<>(Encoding.JSON, "null", null);
        }
        try {
            Request.requireUnicode((String) value);
            return new Encoded<>(Encoding.TEXT, (String) value, value);
        } catch (IllegalArgumentException notUnicode) {
            return unencodable(lease, value, notUnicode.getMessage(), reporter);
        }
    }

    private Encoded<T> encodeJson(Lease lease, T value, Reporter reporter) {
        String json;
        T decoded;
        Optional<String> change;
        try {
            json = Arguments.required(codec.toJson(value), "the JSON");
            Request.requireUnicode(json);
            decoded = codec.fromJson(json);
            change = RoundTrip.change(codec, value, json, decoded);
        } catch (Exception | StackOverflowError failure) {
            // Its message may quote the result.
            return unencodable(lease, value, "its codec has thrown " + failure.getClass().getName(), reporter);
        }
        if (change.isEmpty()) {
            return new Encoded<>(Encoding.JSON, json, decoded);
        }
        reporter.report("changed-result", Map.of("name", lease.name(), "type", value.getClass().getName(),
                "change", change.get(), "advice", "return a type that its codec keeps, like a record"));
        return new Encoded<>(Encoding.JSON, json, value);
    }

    private Encoded<T> unencodable(Lease lease, T value, String cause, Reporter reporter) {
        reporter.report("unencodable-result", Map.of("name", lease.name(), "cause", cause));
        return new Encoded<>(Encoding.UNENCODABLE, null, value);
    }
}
