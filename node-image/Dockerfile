# The node image: the node and the backup agent, as static binaries on an empty base.
#
# From source, in the root of the repository:
#   docker build -t holdfast/node:0.5.0 -f node-image/Dockerfile .
# From static binaries named `holdfast-node` and `holdfast-backup` in FOLDER, without a network:
#   docker build -t holdfast/node:0.5.0 --target prebuilt -f node-image/Dockerfile FOLDER

# Any image of Debian or Ubuntu with cargo, a C compiler, the static C library and Python 3.11 or later.
ARG BUILDER=rust:1.100.1-bookworm

FROM scratch AS base
LABEL org.opencontainers.image.title="Holdfast node" \
      org.opencontainers.image.description="Server compatible with Redis Cluster" \
      org.opencontainers.image.licenses="Apache-2.0"
# Numeric, so that Kubernetes can verify runAsNonRoot without an /etc/passwd.
USER 65532:65532
WORKDIR /data
EXPOSE 6379 16379 16380 9121
ENTRYPOINT ["/holdfast-node"]

# FOLDER/notices/licenses is optional, and comes from .ci/notices.
FROM base AS prebuilt
COPY --chmod=0755 holdfast-node holdfast-backup notice[s] /

# Runs on the target platform, so the same command builds amd64 and arm64.
FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN python3 .ci/notices /licenses holdfast-node holdfast-backup
RUN for name in holdfast-node holdfast-backup; do \
      cargo rustc --locked --target-dir /target --release -p $name --bin $name \
        -- -C target-feature=+crt-static || exit; \
    done

FROM base
COPY --from=build /licenses /licenses
COPY --from=build /target/release/holdfast-node /target/release/holdfast-backup /
