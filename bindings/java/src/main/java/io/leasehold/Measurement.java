package io.leasehold;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/**
 * What one series of a metric has measured since the last {@link Leasehold#takeMetrics()}.
 *
 * @param name the metric's name in Prometheus, such as {@code leasehold_acquire_total}
 * @param labels its labels, none of which is a lock's name
 * @param count the number of events
 * @param times for a name that ends in {@code _seconds}, the time of each of the first 50,000 events
 */
public record Measurement(String name, Map<String, String> labels, long count, List<Duration> times) {
    /** Reads what {@code meter.rs} writes. */
    static Measurement read(Reply reply, String store) {
        String name = reply.text();
        Map<String, String> labels = new TreeMap<>();
        for (long left = reply.number(); left > 0; left--) {
            labels.put(reply.text(), reply.text());
        }
        labels.put("store", store.split(":", 2)[0]);
        return new Measurement(name, Map.copyOf(labels), reply.number(), reply.list(Reply::duration));
    }
}
