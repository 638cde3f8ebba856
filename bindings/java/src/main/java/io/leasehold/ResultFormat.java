package io.leasehold;

import java.util.Map;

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

    Encoded<T> encode(Lease lease, T value) {
        return codec == null ? encodeText(lease, value) : encodeJson(lease, value);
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

    private Encoded<T> encodeText(Lease lease, T value) {
        if (value == null) {
            return new Encoded<>(Encoding.JSON, "null", null);
        }
        try {
            Request.requireUnicode((String) value);
            return new Encoded<>(Encoding.TEXT, (String) value, value);
        } catch (IllegalArgumentException notUnicode) {
            warnOfUnencodable(lease, notUnicode.getMessage());
            return new Encoded<>(Encoding.UNENCODABLE, null, value);
        }
    }

    private Encoded<T> encodeJson(Lease lease, T value) {
        try {
            String json = Arguments.required(codec.toJson(value), "the JSON");
            Request.requireUnicode(json);
            T decoded = codec.fromJson(json);
            return new Encoded<>(Encoding.JSON, json, RoundTrip.choose(lease.name(), codec, value, json, decoded));
        } catch (Exception | StackOverflowError failure) {
            // Its message may quote the result.
            warnOfUnencodable(lease, "its codec has thrown " + failure.getClass().getName());
            return new Encoded<>(Encoding.UNENCODABLE, null, value);
        }
    }

    private static void warnOfUnencodable(Lease lease, String cause) {
        Mistakes.warn("unencodable-result", null, Map.of("name", lease.name(), "cause", cause));
    }
}
