import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.Set;

/** Builds the native library with Cargo. Maven runs this file from source, in the directory of the pom. */
final class BuildLibrary {
    /** For the error of a store that was left out, which replaces the placeholder. */
    private static final String REINSTALL = "mvn --file bindings/java install -Dstores={stores}";

    private BuildLibrary() {}

    /** Takes two arguments: {@code profile=NAME} and {@code stores=LIST}. An empty list keeps every store. */
    public static void main(String[] args) throws IOException, InterruptedException {
        String profile = args[0].substring("profile=".length());
        Set<String> features = features(args[1].substring("stores=".length()));
        List<String> command = new ArrayList<>(
                List.of("cargo", "build", "--locked", "--package=leasehold-java", "--profile=" + profile));
        ProcessBuilder cargo = new ProcessBuilder().inheritIO();
        if (!features.isEmpty()) {
            command.add("--no-default-features");
            command.add("--features=" + String.join(",", features));
            cargo.environment().put("LEASEHOLD_BUILD_REINSTALL", REINSTALL);
        }
        try {
            System.exit(cargo.command(command).start().waitFor());
        } catch (IOException error) {
            fail("building Leasehold needs Rust: install it from https://rustup.rs (" + error.getMessage() + ")");
        }
    }

    /** Returns the Cargo features for a list such as "sqlite, Redis". */
    private static Set<String> features(String list) throws IOException {
        List<List<String>> stores = Files.readAllLines(Path.of("../stores.txt")).stream()
                .filter(line -> !line.isEmpty() && !line.startsWith("#"))
                .map(line -> List.of(line.split(" ")))
                .toList();
        Set<String> features = new LinkedHashSet<>();
        for (String name : list.toLowerCase(Locale.ROOT).split("[\\s,]+")) {
            Optional<List<String>> store = stores.stream().filter(names -> names.contains(name)).findFirst();
            if (store.isPresent()) {
                features.add(store.get().get(0));
            } else if (!name.isEmpty()) {
                List<String> known = stores.stream().map(names -> names.get(0)).toList();
                fail("unknown store \"" + name + "\" in -Dstores: choose from " + String.join(", ", known));
            }
        }
        return features;
    }

    private static void fail(String message) {
        System.err.println(message);
        System.exit(1);
    }
}
