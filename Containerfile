# The keelfs image: see docs/getting-started/INSTALL.md.
ARG BASE=debian:12-slim
FROM $BASE AS build
COPY . /src
RUN /src/dev image --root /image

# packaging/image.py reads this stage too. It knows single lines of ENV, EXPOSE,
# VOLUME, WORKDIR, ENTRYPOINT and CMD.
FROM scratch
COPY --from=build /image /
ENV PATH=/usr/bin
EXPOSE 2379 2380
VOLUME ["/var/lib/keelfs"]
WORKDIR /var/lib/keelfs
ENTRYPOINT ["/usr/bin/keelfs"]
CMD ["server", "--data-dir", "/var/lib/keelfs/data"]
