# The keelfs image: see docs/guides/CONTAINERS.md.
ARG BASE=debian:12-slim
FROM $BASE AS build
COPY . /src
RUN /src/dev image --root /image

# packaging/image.py reads this stage too. It knows single lines of ENV, EXPOSE,
# VOLUME, WORKDIR, ENTRYPOINT and CMD.
FROM scratch
COPY --from=build /image /
ENV PATH=/usr/local/bin:/usr/bin
ENV KEELFS_STATE_DIR=/var/lib/keelfs
EXPOSE 2379 2380
VOLUME ["/var/lib/keelfs"]
WORKDIR /var/lib/keelfs
ENTRYPOINT ["/usr/bin/keelfs"]
CMD ["start"]
