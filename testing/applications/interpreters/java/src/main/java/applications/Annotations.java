package applications;

import io.leasehold.spring.Idempotent;
import io.leasehold.spring.Locked;
import io.leasehold.spring.LockedJob;
import java.lang.annotation.Annotation;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** The annotations that a program puts on its methods. The first two arguments of a method are its key and its lock. */
final class Annotations {
    /** Other processes use the same store. */
    static final String JOB_NAME = "job-" + UUID.randomUUID();

    static final Annotation IDEMPOTENT = of(Idempotent.class, Map.of("value", "#p0", "db", true, "waitFor", "5m"));
    static final List<Annotation> JOB = List.of(
            of(Scheduled.class, Map.of("cron", Scheduled.CRON_DISABLED)),
            of(LockedJob.class, Map.of("value", JOB_NAME, "db", true)));
    static final Annotation TRANSACTIONAL = of(Transactional.class, Map.of());

    private Annotations() {
    }

    static Annotation plainIdempotent(boolean isUnrelated) {
        return of(Idempotent.class, Map.of("value", "#p0", "withoutDb", isUnrelated, "waitFor", "5m"));
    }

    static Annotation locked(boolean hasDb) {
        return of(Locked.class, Map.of("value", "#p1", "db", hasDb, "waitFor", "5m"));
    }

    /** Returns the annotation for the axis {@code transactional}. */
    static Annotation transactional(Request request) {
        String value = request.option("transactional");
        if (value.equals("of Jakarta")) {
            return of(jakarta.transaction.Transactional.class, Map.of());
        }
        Map<String, Object> attributes = switch (value) {
            case "" -> Map.of();
            case "isolation" -> Map.of(value, Isolation.valueOf(Pools.constantOf(request.isolation())));
            case "readOnly" -> Map.of(value, true);
            case "timeout" -> Map.of(value, 300);
            case "timeoutString" -> Map.of(value, "300");
            case "short timeout" -> Map.of("timeout", 3);
            case "label" -> Map.of(value, "payments");
            case "transactionManager" -> Map.of(value, "transactionManager");
            case "rollbackFor" -> Map.of(value, Exception.class);
            case "rollbackForClassName" -> Map.of(value, "Exception");
            case "noRollbackFor" -> Map.of(value, Values.PlannedFailure.class);
            case "noRollbackForClassName" -> Map.of(value, "PlannedFailure");
            default -> Map.of("propagation", Propagation.valueOf(value));
        };
        return of(Transactional.class, attributes);
    }

    /** Returns the marks for the aspects of the axis {@code tenant}. */
    static List<Annotation> tenant(Request request) {
        return switch (request.option("tenant")) {
            case "aspect routes" -> List.of(of(Tenants.Routed.class, Map.of()));
            case "ordered aspect routes" -> List.of(of(Tenants.RoutedFirst.class, Map.of()));
            case "aspect sets schema" -> List.of(of(Tenants.InSchema.class, Map.of()));
            case "aspect restores schema" -> List.of(of(Tenants.InSchema.class, Map.of("restores", true)));
            default -> List.of();
        };
    }

    private static Annotation of(Class<? extends Annotation> type, Map<String, Object> attributes) {
        return AnnotationUtils.synthesizeAnnotation(attributes, type, null);
    }
}
