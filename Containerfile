# The command in an image with nothing else in it: to look at locks, and to copy /usr/bin/leasehold from into your own.
#
#     cargo xtask package image        or  podman build --tag leasehold .
#     podman run --rm --env LEASEHOLD_STORE=redis://cache-1 leasehold status report:daily
#
# docs/install.md lists what is tested.

FROM docker.io/library/rust:1.95.0-bookworm AS build
WORKDIR /src
COPY . .
# Without git, files are dated by this.
ARG SOURCE_DATE_EPOCH=0
# That of the image, without the tools that tests use.
RUN RUSTUP_TOOLCHAIN=$RUST_VERSION cargo xtask package static
RUN mkdir -p /image/usr /image/etc/ssl/certs /image/tmp /image/var/lib /state \
    && tar --extract --gzip --strip-components 1 --directory /image/usr --file target/package/leasehold-*.tar.gz \
    && cp /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ \
    && echo 'leasehold:x:65532:65532::/var/lib/leasehold:/sbin/nologin' > /image/etc/passwd \
    && chmod 1777 /image/tmp

FROM scratch
COPY --from=build /image/ /
# The default store is a file in here. It locks for the containers of one host that share the folder.
COPY --from=build --chown=65532:65532 /state /var/lib/leasehold
ENV XDG_STATE_HOME=/var/lib
USER 65532:65532
ENTRYPOINT ["/usr/bin/leasehold"]
