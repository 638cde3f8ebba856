package io.leasehold;

/**
 * The base of Leasehold's exceptions. Its message starts with its {@linkplain #code() code}.
 *
 * <p>The message also has the {@link #hint()}. For mocks, each subclass has a constructor that takes a message.
 * <ul>
 *   <li>{@link BusyException}, or {@link TimedOutException} after a wait: the lock was not free. {@code lockName()}
 *       tells an outer lock from one that its work asked for.
 *   <li>{@link LeaseLostException} and {@link LeaseLostAfterCommitException}: the lease has ended.
 *   <li>{@link StaleTokenException}: a fence has seen a newer holder. Roll back.
 *   <li>{@link StoreException}: the store is unreachable, or refused the request.
 *   <li>{@link ConfigException}: a URL, name or setting is invalid, or the client is closed.
 *   <li>{@link UnsupportedException}: the store cannot do this.
 *   <li>{@link FingerprintMismatchException} and {@link ResultUnavailableException}: an idempotent call cannot return
 *       the stored result.
 * </ul>
 */
public class LeaseholdException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The LH code. */
    private final String code;
    /** The advice, or empty text. */
    private final String hint;

    /**
     * Creates an exception for a mock to throw.
     *
     * @param message the message
     */
    public LeaseholdException(String message) {
        this(new Errors.Basics("LH0999", message, ""));
    }

    LeaseholdException(Errors.Basics basics) {
        super(basics.code() + ": " + basics.message() + (basics.hint().isEmpty() ? "" : " (" + basics.hint() + ")"));
        code = basics.code();
        hint = basics.hint();
    }

    /** {@return the code that <code>leasehold explain</code> describes, such as <code>LH0011</code>} */
    public String code() {
        return code;
    }

    /** {@return advice on what to do, or empty text} */
    public String hint() {
        return hint;
    }
}
