package io.leasehold.interop;

import io.leasehold.support.Await;
import io.leasehold.support.Child;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/**
 * Controls a process that increments a {@link CounterFile} under a lock.
 *
 * <p>The process prints {@code ready}, and then repeats: acquire, read, sleep 5 ms, write, release, sleep 10 ms. Files
 * in its working directory direct it:
 *
 * <ul>
 *   <li>{@code pause}: it does not acquire the lock.
 *   <li>{@code stall}: it prints {@code stalled} after the read, and keeps the lock until the file is gone.
 *   <li>{@code stop}: it exits.
 * </ul>
 */
final class CounterWorker implements AutoCloseable {
    private final String name;
    private final Path parent;
    private final Map<String, String> variables;
    private final List<String> command;
    private Path directory;
    private Child child;
    private boolean isPaused;

    /** Describes a worker that logs under {@code name}. */
    CounterWorker(String name, Path parent, Map<String, String> variables, List<String> command) {
        this.name = name;
        this.parent = parent;
        this.variables = variables;
        this.command = command;
    }

    String name() {
        return name;
    }

    /** Starts a paused process. Its directory is new, so no descendant of a killed process sees its files. */
    void start() throws IOException {
        directory = Files.createTempDirectory(parent, name);
        isPaused = false;
        setPaused(true);
        child = new Child(directory, variables, command);
    }

    void awaitReady() throws Exception {
        child.awaitOutput("ready");
    }

    void setPaused(boolean paused) throws IOException {
        if (paused && !isPaused) {
            Files.createFile(directory.resolve("pause"));
        } else if (!paused && isPaused) {
            Files.delete(directory.resolve("pause"));
        }
        isPaused = paused;
    }

    /** Makes the process stall at its next turn. This works once per process. */
    void requestStall() throws IOException {
        Files.createFile(directory.resolve("stall"));
    }

    boolean hasStalled() throws IOException {
        return child.output().contains("stalled");
    }

    void endStall() throws IOException {
        Files.delete(directory.resolve("stall"));
    }

    void assertRunning() throws IOException {
        if (!child.process().isAlive()) {
            throw new AssertionError(name + " exited with " + child.process().exitValue() + ": " + child.output());
        }
    }

    /** Sends SIGKILL to the process and its descendants. */
    void kill() throws Exception {
        assertRunning();
        child.close();
        child.awaitExit();
    }

    /** Lets the process finish its turn, and waits for a successful exit. */
    void stop() throws Exception {
        Files.createFile(directory.resolve("stop"));
        Await.until(() -> !child.process().isAlive());
        child.succeed();
    }

    @Override
    public void close() {
        if (child != null) {
            child.close();
        }
    }
}
