package io.leasehold.spring;

/**
 * Leaves the aspects of a method that will not run. They must not go on as after a payment, nor retry or replace a
 * failure, so this is neither a value nor an {@link Exception}.
 */
final class NotRun extends Error {
    private static final long serialVersionUID = 1L;

    NotRun(String title) {
        super(title + " does not run, because its work is done already or could not begin", null, false, false);
    }
}
