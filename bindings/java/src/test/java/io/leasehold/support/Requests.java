package io.leasehold.support;

import io.leasehold.Leasehold;
import io.leasehold.Measurement;
import java.util.List;

/** How many claims, and lookups of a holder, a client has sent to its store. */
public record Requests(long claims, long lookups) {
    /** Returns the requests since the last call. The client must collect metrics. */
    public static Requests takeFrom(Leasehold client) {
        List<Measurement> measured = client.takeMetrics();
        return new Requests(count(measured, "claim"), count(measured, "inspect"));
    }

    private static long count(List<Measurement> measured, String operation) {
        return measured.stream().filter(it -> operation.equals(it.labels().get("op"))).mapToLong(Measurement::count)
                .sum();
    }
}
