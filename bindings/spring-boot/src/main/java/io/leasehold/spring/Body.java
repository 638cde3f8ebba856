package io.leasehold.spring;

import java.lang.reflect.Method;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.concurrent.CancellationException;
import org.springframework.util.ReflectionUtils;

/** The code of an annotated method. */
@FunctionalInterface
interface Body {
    Object proceed() throws Throwable;

    /** Prepares what a body has thrown for the core, which passes on only exceptions and errors. */
    static Exception asException(Throwable failure) {
        if (failure instanceof Error error) {
            throw error;
        }
        return failure instanceof Exception exception ? exception : new UndeclaredThrowableException(failure);
    }

    /** Returns what a method throws for an interrupt. If it cannot throw that, the thread is interrupted again. */
    static Exception forInterrupt(InterruptedException interrupt, Method method, String message) {
        if (ReflectionUtils.declaresException(method, InterruptedException.class)) {
            return interrupt;
        }
        Thread.currentThread().interrupt();
        return new CancellationException(message);
    }
}
