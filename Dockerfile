# docker build -t rlstore .
# docker build -t rlstore-ratelimit --target rlstore-ratelimit .
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags=-s -o /out/rlstore ./cmd/rlstore && mkdir /out/data && \
    cp /etc/ssl/certs/ca-certificates.crt /out && deploy/package/licenses.sh /out/rlstore >/out/LICENSES.txt

FROM scratch AS rlstore-ratelimit
COPY --from=build /out/rlstore /bin/ratelimit
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/LICENSES.txt /
COPY --from=build --chown=65532:65532 /out/data /rlstore-data
USER 65532:65532
EXPOSE 8080 8081 6070
CMD ["/bin/ratelimit"]

FROM scratch
COPY --from=build /out/rlstore /rlstore
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/LICENSES.txt /
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
VOLUME /data
# With a read-only root, the volume is the only place for temporary files, such as that of rlstore usage list -o csv.
ENV TMPDIR=/data
ENV RLSTORE_DATA_DIR=/data RLSTORE_HTTP_ADDR=0.0.0.0:8101 RLSTORE_RAFT_ADDR=0.0.0.0:9101
EXPOSE 8101 9101
# /dev/shm is writable even with a read-only root. Containers in a pod share it, so if several of them run this
# health check, give each its own RLSTORE_ADDRESS_FILE.
ENV RLSTORE_ADDRESS_FILE=/dev/shm/rlstore-address
HEALTHCHECK --interval=10s --start-period=1m CMD ["/rlstore", "node", "health", "--own"]
ENTRYPOINT ["/rlstore"]
CMD ["serve"]
