package io.leasehold;

import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;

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

    /** What is stored. */
    record Encoded(Encoding encoding, String text) {
        static final Encoded NONE = new Encoded(Encoding.UNENCODABLE, null);

        Request write(Request request) {
            return request.text(encoding.name()).text(text);
        }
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
    Encoded encode(Lease lease, T value, Mistakes.Moment moment) {
        Function<String, Encoded> unencodable = cause -> {
            Map<String, String> details = new HashMap<>(Map.of("name", lease.name(), "cause", cause));
            if (codec != null && value != null) {
                details.put("type", value.getClass().getName());
                details.put("advice", "declare and return a type that its codec keeps, like a record");
            }
            Mistakes.report("unencodable-result", moment, lease.isStrict(), null, details).ifPresent(Logs::warn);
            return Encoded.NONE;
        };
        return codec == null ? encodeText((String) value, unencodable) : encodeJson(value, unencodable);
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

    private static Encoded encodeText(String value, Function<String, Encoded> unencodable) {
        if (value == null) {
            return new Encoded(Encoding.JSON, "null");
        }
        try {
            Request.requireUnicode(value);
            return new Encoded(Encoding.TEXT, value);
        } catch (IllegalArgumentException notUnicode) {
            return unencodable.apply(notUnicode.getMessage());
        }
    }

    private Encoded encodeJson(T value, Function<String, Encoded> unencodable) {
        String json;
        Optional<String> change;
        try {
            json = Arguments.required(codec.toJson(value), "the JSON");
            Request.requireUnicode(json);
            change = RoundTrip.change(codec, value, json, codec.fromJson(json));
        } catch (Exception | StackOverflowError failure) {
            // Its message may quote the result.
            return unencodable.apply("its codec has thrown " + failure.getClass().getName());
        }
        return change.isPresent() ? unencodable.apply(change.get()) : new Encoded(Encoding.JSON, json);
    }
}
