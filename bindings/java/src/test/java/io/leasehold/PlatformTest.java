package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class PlatformTest {
    @ParameterizedTest
    @CsvSource({
        "Linux, amd64, false, Linux-amd64, linux-x86_64, libleasehold_java.so",
        "Linux, aarch64, false, Linux-aarch64, linux-aarch64, libleasehold_java.so",
        "Linux, amd64, true, Linux-amd64, linux-musl-x86_64, libleasehold_java.so",
        "Linux, aarch64, true, Linux-aarch64, linux-musl-aarch64, libleasehold_java.so",
        "Mac OS X, x86_64, false, Mac OS X-x86_64, macos-x86_64, libleasehold_java.dylib",
        "Mac OS X, aarch64, false, Mac OS X-aarch64, macos-aarch64, libleasehold_java.dylib",
        "Darwin, arm64, false, Darwin-arm64, macos-aarch64, libleasehold_java.dylib",
        "Windows 11, amd64, false, Windows-amd64, windows-x86_64, leasehold_java.dll",
        "Windows Server 2022, AMD64, false, Windows-AMD64, windows-x86_64, leasehold_java.dll",
    })
    void findsTheLibrary(String name, String arch, boolean isMusl, String built, String packaged, String file) {
        Platform platform = new Platform(name, arch, isMusl);
        assertThat(platform.resources()).containsExactly(built + "/" + file, packaged + "/" + file);
        assertThat(Platform.PACKAGED).map(Platform::folder).contains(packaged);
    }

    @ParameterizedTest
    @CsvSource({"Linux, i386, linux-i386", "FreeBSD, amd64, freebsd-x86_64", "Windows 11, aarch64, windows-aarch64"})
    void takesNoOtherSystemForAPackagedOne(String name, String arch, String folder) {
        assertThat(new Platform(name, arch, false).folder()).isEqualTo(folder);
        assertThat(Platform.PACKAGED).map(Platform::folder).doesNotContain(folder);
    }

    @Test
    void tellsMuslFromGlibc() {
        assertThat(new String[] {"/lib/ld-musl-x86_64.so.1", "/lib/ld-musl-aarch64.so.1 (deleted)", "/usr/lib/libc.so"})
                .allMatch(PlatformTest::isMusl);
        assertThat(new String[] {"/lib/x86_64-linux-gnu/libc.so.6", "/lib64/libc-2.17.so", "/opt/ld-musl-1/libjvm.so"})
                .noneMatch(PlatformTest::isMusl);
    }

    private static boolean isMusl(String file) {
        return Platform.mapsMusl("7f10-7f20 r-xp 0 00:2b 41    " + file + "\n7ff0-7fff rw-p 0 00:00 0 [stack]\n");
    }
}
