package io.leasehold.support;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads the runs of a job with {@code leasehold history}. */
public final class History {
    /** The keys are in alphabetical order. */
    private static final Pattern RUN = Pattern.compile("\"error\":(?:null|\"(.*?)\").*?\"outcome\":\"(\\w+)\"");

    private History() {
    }

    /** The outcome of each run and any error, oldest first. */
    public static List<String> of(Path directory, String store, String name) throws Exception {
        List<String> runs = new ArrayList<>();
        try (Child command = Child.cli(directory, "history", "-s", store, "--json", name)) {
            for (Matcher run = RUN.matcher(command.succeed()); run.find();) {
                runs.add(0, run.group(1) == null ? run.group(2) : run.group(2) + " " + run.group(1));
            }
        }
        return runs;
    }
}
