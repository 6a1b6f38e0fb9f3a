# The operator image: one static binary on an empty base.
#
# From source, in the root of the repository:
#   docker build -t holdfast/operator:0.5.0 .
# From a static binary named `holdfast` in FOLDER, without a network:
#   docker build -t holdfast/operator:0.5.0 --target prebuilt -f Dockerfile FOLDER

# Any image of Debian or Ubuntu with cargo, a C compiler, the static C library and Python 3.11 or later.
ARG BUILDER=rust:1.100.1-bookworm

FROM scratch AS base
LABEL org.opencontainers.image.title="Holdfast operator" \
      org.opencontainers.image.description="Kubernetes operator for Redis Cluster" \
      org.opencontainers.image.licenses="Apache-2.0"
# Numeric, so that Kubernetes can verify runAsNonRoot without an /etc/passwd.
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/holdfast"]
CMD ["run"]

# FOLDER/notices/licenses is optional, and comes from .ci/notices.
FROM base AS prebuilt
COPY --chmod=0755 holdfast notice[s] /

# Runs on the target platform, so the same command builds amd64 and arm64.
FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN python3 .ci/notices /licenses holdfast --features client
RUN cargo rustc --locked --target-dir /target --profile operator -p holdfast --bin holdfast \
      --no-default-features --features client -- -C target-feature=+crt-static

FROM base
COPY --from=build /licenses /licenses
COPY --from=build /target/operator/holdfast /holdfast
