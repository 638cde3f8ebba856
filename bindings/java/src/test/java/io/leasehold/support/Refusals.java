package io.leasehold.support;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import org.assertj.core.api.AbstractThrowableAssert;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;

/** Assertions about mistakes that are errors. */
public final class Refusals {
    private Refusals() {
    }

    public static AbstractThrowableAssert<?, ?> assertRefused(String code, ThrowingCallable call) {
        return assertThatThrownBy(call)
                .isInstanceOfSatisfying(ConfigException.class, error -> assertThat(error.code()).isEqualTo(code));
    }

    /** Stands for work that must not run. */
    public static <T> T never() {
        throw new AssertionError("the work has run");
    }
}
