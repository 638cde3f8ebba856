package io.leasehold.interop;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.interop.CounterFile.Entry;
import io.leasehold.support.Await;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;

/** The workers of one counter. Every wait fails as soon as a worker exits. */
final class CounterGroup implements AutoCloseable {
    /** A worker with this many entries in one round pauses, so that no race for the lock can starve the others. */
    private static final int ROUND_LIMIT = 15;

    private final CounterFile counter;
    private final List<CounterWorker> workers;

    CounterGroup(CounterFile counter, List<CounterWorker> workers) {
        this.counter = counter;
        this.workers = workers;
    }

    List<CounterWorker> workers() {
        return workers;
    }

    /** Starts the workers, and lets them contend once all are ready. */
    void start() throws Exception {
        for (CounterWorker worker : workers) {
            worker.start();
        }
        for (CounterWorker worker : workers) {
            worker.awaitReady();
        }
        resume();
    }

    void await(Callable<Boolean> condition) throws Exception {
        try {
            Await.until(() -> {
                for (CounterWorker worker : workers) {
                    worker.assertRunning();
                }
                return condition.call();
            });
        } catch (AssertionError error) {
            throw new AssertionError(error.getMessage() + "; entries: " + counts(), error);
        }
    }

    /** Runs until every worker has added this many entries. */
    void runRound(int entries) throws Exception {
        int start = counter.log().size();
        runPaced(() -> {
            List<Entry> added = entriesFrom(start);
            return workers.stream().allMatch(worker -> CounterFile.count(added, worker.name()) >= entries);
        });
    }

    /** Stalls a worker between its read and its write, and checks for a while that it keeps the others out. */
    void stall(CounterWorker holder, Duration time) throws Exception {
        holder.requestStall();
        runPaced(holder::hasStalled);
        int start = counter.log().size();
        Thread.sleep(time.toMillis());
        assertThat(entriesFrom(start)).as("entries while %s holds the lock", holder.name()).isEmpty();
    }

    void stop() throws Exception {
        for (CounterWorker worker : workers) {
            worker.setPaused(true);
        }
        for (CounterWorker worker : workers) {
            worker.stop();
        }
    }

    /** Returns the number of entries of each worker. */
    Map<String, Long> counts() throws IOException {
        List<Entry> log = counter.log();
        Map<String, Long> counts = new TreeMap<>();
        workers.forEach(worker -> counts.put(worker.name(), CounterFile.count(log, worker.name())));
        return counts;
    }

    @Override
    public void close() {
        workers.forEach(CounterWorker::close);
    }

    private void runPaced(Callable<Boolean> isDone) throws Exception {
        int start = counter.log().size();
        await(() -> {
            List<Entry> added = entriesFrom(start);
            for (CounterWorker worker : workers) {
                worker.setPaused(CounterFile.count(added, worker.name()) >= ROUND_LIMIT);
            }
            return isDone.call();
        });
        resume();
    }

    private void resume() throws IOException {
        for (CounterWorker worker : workers) {
            worker.setPaused(false);
        }
    }

    private List<Entry> entriesFrom(int start) throws IOException {
        List<Entry> log = counter.log();
        return log.subList(start, log.size());
    }
}
