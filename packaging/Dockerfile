# A node in a container. packaging/README.md has the commands to build and run it.

# The slim variant of this image has no `make`.
FROM rust:1.100-trixie AS build
WORKDIR /src
COPY . .
# The caches keep the compiled dependencies for the next build.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --manifest-path packaging/compute-node/Cargo.toml && \
    mkdir /out && packaging/add_code.sh target/dist/compute-node /out/compute-node

# The program needs the C library, which the base has, and nothing else.
FROM debian:trixie-slim
# The courier checks the certificates of peers against these authorities.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/compute-node /usr/local/bin/compute-node
COPY --from=build /src/NOTICES /usr/share/doc/compute-node/copyright
# Scripts of older images call `node`. Node.js is not in this image.
RUN ln -s compute-node /usr/local/bin/node
# A new volume gets the owner and the mode that the directory has here. With another user than the
# one below, a container has group 0. The node's state in the directory is private.
RUN install -d -m 0770 -o 65532 -g 0 /var/lib/compute-node
VOLUME /var/lib/compute-node
ENV NODE_DATA_DIR=/var/lib/compute-node

# A number and no name: an orchestrator can see that it is not root.
USER 65532:65532
EXPOSE 7700
STOPSIGNAL SIGTERM
# The question goes over the node's own socket. A node may repair its stores before it answers.
HEALTHCHECK --interval=30s --timeout=15s --start-period=60s CMD ["compute-node", "health"]
ENTRYPOINT ["compute-node"]
# The node refuses this address until there are tokens, and TLS or a proxy that has TLS.
CMD ["serve", "--listen", "0.0.0.0:7700"]

ARG REVISION=unknown
LABEL org.opencontainers.image.title="compute-node" \
      org.opencontainers.image.description="Runs WebAssembly on slices of data, signs the results" \
      org.opencontainers.image.licenses="Apache-2.0 AND Apache-2.0 WITH LLVM-exception AND BSD-2-Clause AND BSD-3-Clause AND IJG AND ISC AND LGPL-2.1-or-later AND MIT AND MPL-2.0 AND Unicode-3.0 AND Zlib" \
      org.opencontainers.image.version="0.8.0" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.base.name="docker.io/library/debian:trixie-slim"
