package io.leasehold.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.UnaryOperator;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.expression.EvaluationException;
import org.springframework.util.ClassUtils;

/** A {@link Locked} method whose declaration has been checked. */
record LockedMethod(
        String title, NameExpression expression, Optional<Duration> waitFor, Optional<Duration> ttl, boolean isAsync) {

    static MergedAnnotation<Locked> annotation(Method method) {
        return MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY).get(Locked.class);
    }

    /** Throws {@link IllegalStateException} if the method would run unlocked, or under another name than was meant. */
    static LockedMethod of(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        String title = "@Locked " + ClassUtils.getQualifiedMethodName(method);
        MergedAnnotation<Locked> found = annotation(method);
        Locked locked = found.synthesize();
        try {
            checkInterceptable(method, beanClass);
            DeferredWork.refuse(ResolvableType.forMethodReturnType(method, beanClass));
            // An overriding method may give the parameters other names than the annotated one.
            Method annotated = found.getSource() instanceof Method source ? source : method;
            Class<?> result = method.getReturnType();
            return new LockedMethod(title, new NameExpression(placeholders.apply(locked.value()), annotated),
                    duration("waitFor", placeholders.apply(locked.waitFor())),
                    duration("ttl", placeholders.apply(locked.ttl())).map(LeaseholdProperties::checkedTtl),
                    result == CompletableFuture.class || result == CompletionStage.class);
        } catch (IllegalArgumentException error) {
            throw new IllegalStateException(title + ": " + error.getMessage(), error);
        }
    }

    String name(Object[] arguments) {
        try {
            return expression.evaluate(arguments);
        } catch (IllegalArgumentException | EvaluationException error) {
            throw new IllegalArgumentException(title + ": " + error.getMessage(), error);
        }
    }

    private static void checkInterceptable(Method method, Class<?> beanClass) {
        int modifiers = method.getModifiers();
        int hiding = modifiers & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL);
        if (hiding != 0) {
            throw new IllegalArgumentException("Spring cannot intercept a " + Modifier.toString(hiding)
                    + " method, so it would run unlocked.");
        }
        if (!Modifier.isPublic(modifiers) && !Modifier.isProtected(modifiers)
                && !method.getDeclaringClass().getPackageName().equals(beanClass.getPackageName())) {
            throw new IllegalArgumentException("Spring cannot intercept a package-private method of another package,"
                    + " so it would run unlocked.");
        }
        if (KotlinDetector.isSuspendingFunction(method)) {
            throw new IllegalArgumentException("a suspending function would go on after the release.");
        }
    }

    private static Optional<Duration> duration(String attribute, String text) {
        if (text.isBlank()) {
            return Optional.empty();
        }
        if (text.strip().matches("-.*|0*[1-9]\\d*")) {
            throw new IllegalArgumentException(attribute + " needs a positive time with a unit, such as 5s.");
        }
        return Optional.of(DurationStyle.detectAndParse(text.strip()));
    }
}
