# The image of a node. In a checkout:
#
#   docker build -f deploy/Dockerfile -t tenantry .
#
# With --build-arg VERSION="$(git describe --tags --always)" and COMMIT="$(git rev-parse HEAD)", the
# binary has the same bytes as that of "make build".
FROM --platform=$BUILDPLATFORM golang:1.27.5 AS build
WORKDIR /src
# A layer keeps the modules between builds, because some platforms refuse cache mounts.
COPY go.mod go.sum ./
RUN go mod download
ARG VERSION=dev COMMIT=unknown TARGETARCH
COPY . .
RUN GOARCH=$TARGETARCH make build VERSION="$VERSION" COMMIT="$COMMIT" && \
  bash deploy/release/licenses > bin/LICENSES

FROM scratch
ARG VERSION=dev COMMIT=unknown
LABEL org.opencontainers.image.title="Tenantry" \
  org.opencontainers.image.description="An authorization and entitlement cache" \
  org.opencontainers.image.version="$VERSION" \
  org.opencontainers.image.revision="$COMMIT" \
  org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/bin/LICENSES /usr/share/doc/tenantry/copyright
COPY --from=build /src/bin/tenantry /usr/bin/
# Kubernetes can check that a number is not root.
USER 65532:65532
EXPOSE 7070 7071 7379 7946 7946/udp
ENTRYPOINT ["/usr/bin/tenantry"]
CMD ["serve"]
