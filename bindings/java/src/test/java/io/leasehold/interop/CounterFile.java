package io.leasehold.interop;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;

/**
 * A counter and its log in one file. The counter is the value of the last entry, so one append writes and logs it
 * atomically. An append checks nothing, so two holders that overlap log the same value.
 */
final class CounterFile {
    /** Entries of this size never cross a page, where SIGKILL could split a write. */
    private static final int ENTRY_BYTES = 64;

    private final Path path;
    private final List<Entry> entries = new ArrayList<>();

    record Entry(String worker, long value, long token) {
    }

    CounterFile(Path path) {
        this.path = path;
    }

    /** Creates a counter whose first entry has the value 0. */
    static CounterFile create(Path path) throws IOException {
        CounterFile counter = new CounterFile(Files.createFile(path));
        counter.write(new Entry("initial", 0, 0));
        return counter;
    }

    Path path() {
        return path;
    }

    long read() throws IOException {
        try (RandomAccessFile file = new RandomAccessFile(path.toFile(), "r")) {
            return entryAt(file, file.length() / ENTRY_BYTES - 1).value();
        }
    }

    void write(Entry entry) throws IOException {
        String line = String.format(Locale.ROOT, "%-15s %15d %31d\n", entry.worker(), entry.value(), entry.token());
        Files.writeString(path, line, StandardOpenOption.APPEND);
    }

    /** Returns the entries after the initial one. */
    List<Entry> log() throws IOException {
        try (RandomAccessFile file = new RandomAccessFile(path.toFile(), "r")) {
            while (entries.size() + 1 < file.length() / ENTRY_BYTES) {
                entries.add(entryAt(file, entries.size() + 1));
            }
        }
        return List.copyOf(entries);
    }

    void assertNoRepeatOrGap() throws IOException {
        List<Entry> log = log();
        for (int i = 0; i < log.size(); i++) {
            assertThat(log.get(i).value()).as("the last of %s", log.subList(Math.max(0, i - 2), i + 1))
                    .isEqualTo(i + 1);
        }
    }

    static long count(List<Entry> entries, String worker) {
        return entries.stream().filter(entry -> entry.worker().equals(worker)).count();
    }

    private static Entry entryAt(RandomAccessFile file, long index) throws IOException {
        byte[] line = new byte[ENTRY_BYTES];
        file.seek(index * ENTRY_BYTES);
        file.readFully(line);
        String[] fields = new String(line, US_ASCII).strip().split(" +");
        return new Entry(fields[0], Long.parseLong(fields[1]), Long.parseLong(fields[2]));
    }
}
