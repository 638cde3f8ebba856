package io.leasehold;

/**
 * Converts the result of an {@link IdempotentCall} to JSON and back, usually with the application's JSON library.
 *
 * @param <T> the type of the result
 */
public interface JsonCodec<T> {
    /**
     * Encodes a result.
     *
     * @param value what the work returned
     * @return one JSON document
     * @throws Exception if the value cannot be encoded
     */
    String toJson(T value) throws Exception;

    /**
     * Decodes a result.
     *
     * @param json what a caller has stored, possibly in another language or version of the program
     * @return the value
     * @throws Exception if the document does not have this type
     */
    T fromJson(String json) throws Exception;
}
