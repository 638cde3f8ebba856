package io.leasehold.spring;

import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.UnaryOperator;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.expression.EvaluationException;

/** A {@link Locked} method whose declaration has been checked. */
record LockedMethod(
        String title, NameExpression expression, Optional<Duration> waitFor, Optional<Duration> ttl, boolean isAsync) {

    /** Throws {@link IllegalStateException} if the method would run unlocked, or under another name than was meant. */
    static LockedMethod of(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        String title = Declarations.title(Locked.class, method);
        MergedAnnotation<Locked> found = Declarations.annotations(method).get(Locked.class);
        Locked locked = found.synthesize();
        try {
            Declarations.checkInterceptable(method, beanClass);
            DeferredWork.refuse(ResolvableType.forMethodReturnType(method, beanClass));
            Class<?> result = method.getReturnType();
            return new LockedMethod(title,
                    new NameExpression(placeholders.apply(locked.value()), Declarations.source(found, method)),
                    Declarations.duration("waitFor", placeholders.apply(locked.waitFor())),
                    Declarations.ttl(placeholders.apply(locked.ttl())),
                    result == CompletableFuture.class || result == CompletionStage.class);
        } catch (IllegalArgumentException error) {
            throw new IllegalStateException(title + ": " + error.getMessage(), error);
        }
    }

    /** Warns of a scheduled method that has only a lock. */
    static void warnIfScheduled(Method method) {
        if (!Declarations.schedules(method).isEmpty() && !Declarations.annotations(method).isPresent(LockedJob.class)) {
            LogFactory.getLog(Locked.class).warn(Declarations.title(Locked.class, method) + " is @Scheduled, so every"
                    + " node runs it in turn. To run it on one node, replace @Locked with @LockedJob(\"name\").");
        }
    }

    String name(Object[] arguments) {
        try {
            return expression.evaluate(arguments);
        } catch (IllegalArgumentException | EvaluationException error) {
            throw new IllegalArgumentException(title + ": " + error.getMessage(), error);
        }
    }
}
