apiVersion: v2
name: rlstore
description: Rate limits that all your servers share and that stay exact when machines fail
version: 0.19.0
appVersion: 0.19.0
home: https://github.com/rlstore/rlstore
