package io.leasehold.spring;

import io.leasehold.LeaseLostException.Reason;
import io.leasehold.Leasehold;
import io.leasehold.Measurement;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tag;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.scheduling.support.TaskUtils;

/** Moves the client's metrics to Micrometer once a second, under names that Prometheus turns back into the engine's. */
final class MetricsBinder implements MeterBinder, AutoCloseable {
    private final Leasehold client;
    private final List<MeterRegistry> registries = new CopyOnWriteArrayList<>();
    private final ScheduledExecutorService timer;

    MetricsBinder(Leasehold client) {
        this.client = client;
        CustomizableThreadFactory threads = new CustomizableThreadFactory("leasehold-metrics-");
        threads.setDaemon(true);
        timer = Executors.newSingleThreadScheduledExecutor(threads);
    }

    @Override
    public synchronized void bindTo(MeterRegistry registry) {
        // An alert on the increase of a counter misses the event that creates it.
        String store = client.store().split(":", 2)[0];
        registry.counter("leasehold.open.run", "store", store);
        for (Reason reason : Reason.values()) {
            registry.counter("leasehold.lost", "store", store,
                    "reason", reason == Reason.RELEASED ? "other" : reason.name().toLowerCase(Locale.ROOT));
        }
        registries.add(registry);
        if (registries.size() == 1) {
            timer.scheduleWithFixedDelay(
                    TaskUtils.decorateTaskWithErrorHandler(this::publish, null, true), 1, 1, TimeUnit.SECONDS);
        }
    }

    @Override
    public void close() {
        timer.shutdown();
        publish();
    }

    private void publish() {
        for (Measurement measured : client.takeMetrics()) {
            String name = measured.name().replaceFirst("_(total|seconds)$", "").replace('_', '.');
            List<Tag> tags = measured.labels().entrySet().stream()
                    .map(it -> Tag.of(it.getKey(), it.getValue())).toList();
            for (MeterRegistry registry : registries) {
                if (measured.times().isEmpty()) {
                    registry.counter(name, tags).increment(measured.count());
                } else {
                    measured.times().forEach(registry.timer(name, tags)::record);
                }
            }
        }
    }
}
