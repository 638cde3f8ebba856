package io.leasehold.spring;

import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.core.KotlinDetector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.Schedules;
import org.springframework.util.ClassUtils;

/** Reads and checks what the starter's annotations have in common. A mistake is an {@link IllegalArgumentException}. */
final class Declarations {
    private Declarations() {
    }

    static MergedAnnotations annotations(Method method) {
        return MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY);
    }

    /** Returns the method that has the annotation. One that overrides it may give the parameters other names. */
    static Method source(MergedAnnotation<?> annotation, Method method) {
        return annotation.getSource() instanceof Method source ? source : method;
    }

    /** Finds them as Spring's scheduling does. */
    static Set<Scheduled> schedules(Method method) {
        return AnnotatedElementUtils.getMergedRepeatableAnnotations(method, Scheduled.class, Schedules.class);
    }

    static String title(Class<? extends Annotation> type, Method method) {
        return "@" + type.getSimpleName() + " " + ClassUtils.getQualifiedMethodName(method);
    }

    static void checkInterceptable(Method method, Class<?> beanClass) {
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
            throw new IllegalArgumentException("a suspending function would go on after the release. Annotate a"
                    + " function that blocks, or for @Locked one that returns mono { .. }, and await that.");
        }
    }

    static Optional<Duration> duration(String attribute, String text) {
        if (text.isBlank()) {
            return Optional.empty();
        }
        String advice = attribute + " needs a positive time with a unit, such as 5s.";
        if (text.strip().matches("-.*|0*[1-9]\\d*")) {
            throw new IllegalArgumentException(advice);
        }
        try {
            return Optional.of(DurationStyle.detectAndParse(text.strip()));
        } catch (IllegalArgumentException unparsable) {
            throw new IllegalArgumentException(advice, unparsable);
        }
    }

    static Optional<Duration> ttl(String text) {
        return duration("ttl", text).map(LeaseholdProperties::checkedTtl);
    }
}
