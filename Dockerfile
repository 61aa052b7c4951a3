# The same programs as in the archive of `make image`, which needs no Docker.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
ARG TARGETARCH
ENV CGO_ENABLED=0 GOARCH=$TARGETARCH GOFLAGS="-trimpath -buildvcs=false -ldflags=-s"
WORKDIR /src
COPY deploy/image/go.mod deploy/image/go.sum deploy/image/
RUN go build -C deploy/image -gcflags=all='-l -dwarf=false' -o /sidecars/ tool
COPY . .
RUN go build -o /capstan ./cmd/capstan
RUN go build -C s3 -o /capstan-s3 ./cmd/capstan-s3

FROM scratch
COPY --from=build /sidecars/ /bin/
COPY --from=build /capstan /capstan-s3 /bin/
ENV PATH=/bin
ENTRYPOINT ["/bin/capstan"]
