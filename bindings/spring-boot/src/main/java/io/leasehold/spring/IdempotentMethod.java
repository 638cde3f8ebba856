package io.leasehold.spring;

import io.leasehold.IdempotentCall;
import io.leasehold.Leasehold;
import io.leasehold.SpringWork;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.expression.EvaluationException;

/** An {@link Idempotent} method whose declaration has been checked. */
record IdempotentMethod(String title, NameExpression key, Optional<NameExpression> fingerprint,
        Optional<Duration> waitFor, UnaryOperator<IdempotentCall> remember, Optional<Duration> atMost,
        Optional<Duration> ttl, String note, Type result, Optional<DatabaseUse> db, boolean isWithoutDb,
        boolean isVerbatim) {

    /** Throws {@link IllegalStateException} if the method would run unlocked, or its result could not be replayed. */
    static IdempotentMethod of(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        String title = Declarations.title(Idempotent.class, method);
        MergedAnnotation<Idempotent> found = Declarations.annotations(method).get(Idempotent.class);
        Idempotent idempotent = found.synthesize();
        Method annotated = Declarations.source(found, method);
        try {
            Declarations.checkInterceptable(method, beanClass);
            Type result = GenericTypeResolver.resolveType(method.getGenericReturnType(), beanClass);
            DeferredWork.requireValue(ResolvableType.forMethodReturnType(method, beanClass).toClass());
            Codecs.check(result);
            DatabaseUse.refuseBoth(idempotent.db(), idempotent.withoutDb());
            NameExpression key = new NameExpression(placeholders.apply(idempotent.value()), annotated);
            Optional<NameExpression> fingerprint = Optional.of(placeholders.apply(idempotent.fingerprint()))
                    .filter(text -> !text.isBlank()).map(text -> new NameExpression(text, annotated));
            if (!idempotent.verbatim()) {
                key.refuseTemplate(title);
                key.refuseSum(title);
                fingerprint.ifPresent(expression -> expression.refuseTemplate(title));
            }
            return new IdempotentMethod(title, key, fingerprint,
                    Declarations.duration("waitFor", placeholders.apply(idempotent.waitFor())),
                    readRemember(placeholders.apply(idempotent.remember()), idempotent.db()),
                    Declarations.duration("atMost", placeholders.apply(idempotent.atMost())),
                    Declarations.ttl(placeholders.apply(idempotent.ttl())),
                    placeholders.apply(idempotent.note()), result,
                    DatabaseUse.of(title, idempotent.db(), placeholders.apply(idempotent.maxIdle()), method, beanClass),
                    idempotent.withoutDb(), idempotent.verbatim());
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
        content.map(Fingerprint::unstableType).ifPresent(type ->
                Reports.refuse("unstable-fingerprint", Map.of("function", title, "type", type)));
        IdempotentCall call = client.idempotent(name).ttl(ttl.orElse(defaults.getTtl()));
        call = SpringWork.describe(call, title, content.map(Fingerprint::canonical).orElse(null));
        if (content.isPresent()) {
            call = call.fingerprint(content.get().text());
        }
        if (isVerbatim) {
            call = call.verbatim();
        }
        if (db.isEmpty()) {
            // Only the advice inside the method's transaction can tell whether that is its caller's.
            call = call.withoutDb();
        }
        call = waitFor.map(call::waitFor).orElse(call);
        call = atMost.map(call::atMost).orElse(call);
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
