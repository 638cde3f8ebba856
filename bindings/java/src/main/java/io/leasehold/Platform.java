package io.leasehold;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.regex.Pattern;

/** The system that a JVM runs on, and the names of its native library. */
record Platform(String osName, String osArch, boolean isMusl) {
    /** What a packaged jar has a library for. */
    static final List<Platform> PACKAGED = List.of(
            new Platform("Linux", "x86_64", false), new Platform("Linux", "aarch64", false),
            new Platform("Linux", "x86_64", true), new Platform("Linux", "aarch64", true),
            new Platform("Mac OS X", "x86_64", false), new Platform("Mac OS X", "aarch64", false),
            new Platform("Windows", "x86_64", false));

    /** Alpine's file is {@code ld-musl-ARCH.so.1}, and musl's default is {@code libc.so}. glibc's has a version. */
    private static final Pattern MUSL = Pattern.compile("(?m)/(ld-musl-[^/\\s]+|libc\\.so)( \\(deleted\\))?$");

    static Platform current() {
        String name = System.getProperty("os.name");
        return new Platform(name, System.getProperty("os.arch"), name.equals("Linux") && mapsMusl(memoryMap()));
    }

    /** Asks what this JVM has loaded, because a system may have both C libraries. */
    static boolean mapsMusl(String memoryMap) {
        return MUSL.matcher(memoryMap).find();
    }

    private static String memoryMap() {
        try {
            return Files.readString(Path.of("/proc/self/maps"), StandardCharsets.ISO_8859_1);
        } catch (IOException withoutProc) {
            return "";
        }
    }

    boolean isWindows() {
        return system().equals("windows");
    }

    /** Returns the folder of a packaged jar, such as {@code linux-musl-x86_64}. */
    String folder() {
        String architecture = switch (osArch.toLowerCase(Locale.ROOT)) {
            case "amd64", "x64", "x86-64" -> "x86_64";
            case "arm64" -> "aarch64";
            default -> osArch.toLowerCase(Locale.ROOT);
        };
        return system() + (isMusl ? "-musl-" : "-") + architecture;
    }

    /** Returns the library's places under {@code native/}: where a build on this system puts it, then a package's. */
    List<String> resources() {
        String built = (isWindows() ? "Windows" : osName) + "-" + osArch;
        return List.of(built + "/" + fileName(), packagedResource());
    }

    String packagedResource() {
        return folder() + "/" + fileName();
    }

    String suffix() {
        return switch (system()) {
            case "windows" -> ".dll";
            case "macos" -> ".dylib";
            default -> ".so";
        };
    }

    private String fileName() {
        return (isWindows() ? "" : "lib") + "leasehold_java" + suffix();
    }

    private String system() {
        String name = osName.toLowerCase(Locale.ROOT).replace(" ", "");
        if (name.startsWith("windows")) {
            return "windows";
        }
        return name.startsWith("macos") || name.equals("darwin") ? "macos" : name;
    }
}
