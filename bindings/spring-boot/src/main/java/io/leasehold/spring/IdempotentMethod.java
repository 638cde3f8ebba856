package io.leasehold.spring;

import io.leasehold.IdempotentCall;
import io.leasehold.Leasehold;
import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import io.leasehold.SpringWork;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.expression.EvaluationException;

/** An {@link Idempotent} method whose declaration has been checked. */
record IdempotentMethod(String title, NameExpression key, Optional<NameExpression> fingerprint,
        Optional<Duration> waitFor, UnaryOperator<IdempotentCall> remember, Optional<Duration> ttl, String note,
        Type result, Optional<DatabaseUse> db) {

    /** Throws {@link IllegalStateException} if the method would run unlocked, or its result could not be replayed. */
    static IdempotentMethod of(
            Method method, Class<?> beanClass, UnaryOperator<String> placeholders, boolean isStrict) {
        String title = Declarations.title(Idempotent.class, method);
        MergedAnnotation<Idempotent> found = Declarations.annotations(method).get(Idempotent.class);
        Idempotent idempotent = found.synthesize();
        Method annotated = Declarations.source(found, method);
        try {
            Declarations.checkInterceptable(method, beanClass);
            Type result = GenericTypeResolver.resolveType(method.getGenericReturnType(), beanClass);
            DeferredWork.requireValue(ResolvableType.forMethodReturnType(method, beanClass).toClass());
            Codecs.check(result);
            return new IdempotentMethod(title,
                    new NameExpression(placeholders.apply(idempotent.value()), annotated, isStrict),
                    Optional.of(placeholders.apply(idempotent.fingerprint())).filter(text -> !text.isBlank())
                            .map(text -> new NameExpression(text, annotated, isStrict)),
                    Declarations.duration("waitFor", placeholders.apply(idempotent.waitFor())),
                    readRemember(placeholders.apply(idempotent.remember()), idempotent.db()),
                    Declarations.ttl(placeholders.apply(idempotent.ttl())),
                    placeholders.apply(idempotent.note()), result,
                    DatabaseUse.of(idempotent.db(), placeholders.apply(idempotent.maxIdle()), method, beanClass));
        } catch (IllegalArgumentException error) {
            throw new IllegalStateException(title + ": " + error.getMessage(), error);
        }
    }

    String key(Object[] arguments) {
        return evaluate("key", () -> key.evaluate(arguments));
    }

    IdempotentCall call(Leasehold client, LeaseholdProperties defaults, String name, Object[] arguments) {
        Optional<Fingerprint> content =
                fingerprint.map(expression -> evaluate("fingerprint", () -> Fingerprint.of(expression, arguments)));
        content.map(Fingerprint::unstableType).ifPresent(type -> {
            Map<String, String> details = Map.of("function", title, "type", type);
            Mistakes.report("unstable-fingerprint", Moment.BEFORE, Mistakes.isStrict(client), title, details)
                    .ifPresent(LogFactory.getLog(Idempotent.class)::warn);
        });
        IdempotentCall call = client.idempotent(name).ttl(ttl.orElse(defaults.getTtl()));
        call = SpringWork.describe(call, title, content.map(Fingerprint::canonical).orElse(null));
        call = content.map(Fingerprint::text).map(call::fingerprint).orElse(call);
        call = waitFor.map(call::waitFor).orElse(call);
        if (!note.isBlank()) {
            call = call.note(note);
        }
        return remember.apply(call);
    }

    private static UnaryOperator<IdempotentCall> readRemember(String text, boolean hasDb) {
        if (!text.isBlank() && SpringWork.isForever(text)) {
            if (!hasDb) {
                throw new IllegalArgumentException("remember = \"forever\" needs db = true.");
            }
            return IdempotentCall::rememberForever;
        }
        Optional<Duration> time = Declarations.duration("remember", text);
        return call -> time.map(call::remember).orElse(call);
    }

    private <T> T evaluate(String what, Supplier<T> expression) {
        try {
            return expression.get();
        } catch (IllegalArgumentException | EvaluationException error) {
            throw new IllegalArgumentException(
                    title + ": the " + what + " follows the rules of a lock's name: " + error.getMessage(), error);
        }
    }
}
