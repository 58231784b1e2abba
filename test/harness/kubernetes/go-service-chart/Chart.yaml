apiVersion: v2
name: kask
description: Test fixture with the objects, names, labels, selectors and volumes of the Go service's chart
version: 0.2.0
