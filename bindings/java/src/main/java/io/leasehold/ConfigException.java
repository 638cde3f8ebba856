package io.leasehold;

/** A URL, name or setting is invalid, the client is closed, or the native library cannot be loaded. */
public final class ConfigException extends LeaseholdException {
    private static final long serialVersionUID = 1;

    ConfigException(Errors.Basics basics) {
        super(basics);
    }
}
